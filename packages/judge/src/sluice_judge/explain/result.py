"""The explanation of a loss. Showing one does not import NumPy."""

import json
from dataclasses import asdict, dataclass, replace
from typing import Any, Self

from pydantic import TypeAdapter
from sluice_core.text import to_one_line

_SHOWN_LENGTH = 60


@dataclass(frozen=True, slots=True, kw_only=True)
class Confusion:
    """How often the rows of one class get the same wrong prediction where stable is better."""

    label: str
    predicted: str
    rows: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """A segment in which the candidate is worse, confirmed on rows that the search did not see."""

    where: str
    """The conditions, such as `region = "north" and age >= 60`."""
    columns: tuple[str, ...]
    """The inputs in the conditions. It is empty for a class."""
    rows: int
    """A row belongs only to the first finding that the search confirmed for it."""
    row_share: float
    loss_share: float
    """The share of the candidate's extra loss. Gains on other rows do not raise it above 1."""
    stable: float
    candidate: float
    """Each model's mean loss on these rows."""
    confusions: tuple[Confusion, ...] = ()
    examples: tuple[int, ...] = ()
    """The positions of the rows with the largest extra loss, from 0."""
    example_rows: tuple[dict[str, str], ...] = ()
    """Their values for display. Only a comparison has them, because it stores nothing."""

    def describe_confusions(self) -> str:
        """Return the most frequent new errors, or ""."""
        return ", ".join(
            f"{quote(one.label)} predicted as {quote(one.predicted)} ({one.rows:,})"
            for one in self.confusions
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Explanation:
    """Where a candidate is worse than the stable model."""

    summary: str
    """The conclusion in one sentence."""
    measure: str = ""
    """The name of the loss, such as `error rate`."""
    rows: int = 0
    findings: tuple[Finding, ...] = ()
    """The largest share of the loss is first."""
    is_even: bool = False
    """Whether the candidate is worse, and no segment stands out."""
    notes: tuple[str, ...] = ()
    """What the search could not use."""

    def format_loss(self, loss: float) -> str:
        """Format a mean loss."""
        return format_loss(self.measure, loss)

    def to_json(self) -> str:
        """Return the form that is stored. It identifies no row, so no erasure has to change it."""
        findings = tuple(replace(one, examples=(), example_rows=()) for one in self.findings)
        stored = replace(self, findings=findings)
        return TypeAdapter(type(self)).dump_json(stored, exclude_defaults=True).decode()

    @classmethod
    def from_json(cls, text: str) -> Self | None:
        """Return a stored explanation, or None if it is empty or damaged."""
        try:
            return TypeAdapter(cls).validate_json(text) if text else None
        except ValueError:
            return None


def flatten_explanation(why: Explanation | None) -> dict[str, Any]:
    """Return the two keys of every JSON output: the list of findings, and the other fields."""
    values = asdict(why) if why else {}
    return {"explanation": list(values.pop("findings", ())), "why": values or None}


def quote(text: str) -> str:
    """Return a category in quotes, on one short line."""
    return json.dumps(shorten(text), ensure_ascii=False)


def shorten(text: str) -> str:
    """Return a name on one short line."""
    line = to_one_line(text)
    return line if len(line) <= _SHOWN_LENGTH else f"{line[: _SHOWN_LENGTH - 1]}…"


def format_loss(measure: str, loss: float) -> str:
    """Format a rate as a percentage, and any other loss with three digits or as a whole number."""
    if measure.endswith("rate"):
        return f"{loss:.1%}"
    return f"{loss:,.0f}" if 100 <= abs(loss) < 1e9 else f"{loss:.3g}"  # noqa: PLR2004 - digits


def format_share(share: float) -> str:
    """Format a share as a whole percentage, unless that would be 0%."""
    return f"{share:.0%}" if share >= 0.01 else f"{100 * share:.1g}%"  # noqa: PLR2004 - 1%
