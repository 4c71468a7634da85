"""The result of `sluice.compare`."""

from dataclasses import dataclass
from html import escape
from os import PathLike
from pathlib import Path
from typing import Any

from sluice_judge.compare.result import Comparison
from sluice_judge.explain.result import Explanation, Finding, flatten_explanation
from typing_extensions import override

from sluice.services.compare.report import estimate_height, render_report


@dataclass(frozen=True, kw_only=True)
class ComparisonResult(Comparison):
    """The verdict on a candidate. A notebook shows it with plots."""

    metrics: dict[str, dict[str, float]]
    """Each metric's value for `stable` and for `candidate`, as scikit-learn computes it."""
    notes: tuple[str, ...]
    """Assumptions about the input, and the rows that were left out."""
    why: Explanation | None = None
    """Where the candidate is worse. A Safe verdict has this only with `explain`."""

    @property
    def explanation(self) -> tuple[Finding, ...]:
        """The segments in which the candidate is worse, worst first."""
        return self.why.findings if self.why else ()

    @override
    def to_dict(self) -> dict[str, Any]:
        return super().to_dict() | flatten_explanation(self.why)

    def to_html(self, path: str | PathLike[str] | None = None) -> str:
        """Return a self-contained report, and write it to a file if a path is given."""
        page = render_report(self, self.metrics, self.notes, self.why)
        if path is not None:
            Path(path).write_text(page, encoding="utf-8")
        return page

    def __bool__(self) -> bool:
        """Return whether the verdict is Safe, so that `assert sluice.compare(...)` can fail."""
        return self.verdict == "Safe"

    @override
    def __repr__(self) -> str:
        why = (self.why.summary,) if self.why else ()
        return "\n".join((f"{self.verdict}: {self.message}.", *why, *self.notes))

    def _repr_html_(self) -> str:
        """Use a frame, because the report's stylesheet would restyle the notebook."""
        style = f"width: 100%; height: {estimate_height(self)}px; border: 0"
        return (
            f'<iframe title="Comparison" sandbox style="{style}"'
            f' srcdoc="{escape(self.to_html())}"></iframe>'
        )
