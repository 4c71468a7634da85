"""What to erase, and the receipt of an erasure. A receipt never contains a subject."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import Any, Final

from sluice_ledger.erasure import ErasureList
from sluice_ledger.mentions import list_encodings

from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_error

HIDDEN: Final = "<subject>"
_WORDS: Final = (re.compile(r"[\w.@+-]*\w"), re.compile(r"\w+"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Erasure:
    """The subjects and the stores of one erasure. `sluice erase --help` describes the options."""

    target: Target
    subjects: Sequence[str] = field(default=(), repr=False)
    """Empty if a list is applied again, because that has only digests."""
    erasures: ErasureList = field(default_factory=ErasureList)
    """Tests whether a value is to be erased, with or without `subjects`."""
    dry_run: bool = False
    workspace: Path = DEFAULT_WORKSPACE
    store: str = ""
    keys: Sequence[str] = ()
    skip_features: bool = False
    list_location: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Removal:
    """What was removed from one store."""

    counts: Mapping[str, int] = field(default_factory=dict)
    found: Collection[int] = ()
    """The positions in `Erasure.subjects` of those that the store knew."""
    problem: str = ""
    """Why some data may remain, and how to remove it. This makes the receipt incomplete."""
    gaps: tuple[str, ...] = ()
    """What was left out, although nothing failed. This makes the receipt partial."""
    notes: tuple[str, ...] = ()
    lacks_index: bool = False
    """Whether a note names models that were not searched, because they have no subject index."""
    affected: tuple[str, ...] = ()
    """The datasets and models that learned from the subjects."""


class ErasureStatus(StrEnum):
    """The outcome of an erasure."""

    COMPLETE = "Complete"
    INCOMPLETE = "Incomplete"
    """A store was unavailable or has data left. Run the same erasure again."""
    PARTIAL = "Partial"
    """Nothing failed, but a place that may have data was left out. `gaps` names it."""
    NOT_FOUND = "NotFound"
    """No store knew any of the subjects. Their future records are discarded all the same."""
    DRY_RUN = "DryRun"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreReceipt:
    """The part of a receipt for one store."""

    name: str
    is_present: bool = True
    """Whether the installation has this store."""
    counts: Mapping[str, int] = field(default_factory=dict)
    problem: str = ""
    gaps: tuple[str, ...] = ()
    """What was left out, although nothing failed."""
    notes: tuple[str, ...] = ()
    affected: tuple[str, ...] = ()
    lacks_index: bool = False
    """Whether a note names models that were not searched, because they have no subject index."""

    @property
    def is_searched(self) -> bool:
        """Whether no part of the store was left out."""
        return not (self.gaps or self.lacks_index)

    @property
    def summary(self) -> str:
        """The counts as text."""
        counts = ", ".join(f"{key.replace('_', ' ')}: {n:,}" for key, n in self.counts.items())
        nothing = "nothing to erase" if self.is_present else "not in use"
        nothing = nothing if self.is_searched else "not searched, wholly or in part"
        nothing = "left out, wholly or in part" if self.gaps else nothing
        return counts or ("incomplete" if self.problem else nothing)


@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureReceipt:
    """What an erasure removed from each store, and what it could not reach."""

    id: str
    """The ID of its entry in the audit log."""
    time: datetime
    status: ErasureStatus
    subjects: int
    unknown: tuple[int, ...]
    """The zero-based positions of the subjects that no store knew. Empty if a store failed."""
    stores: tuple[StoreReceipt, ...]
    unreached: tuple[str, ...]
    """The places that may have copies, which Sluice cannot erase."""

    @property
    def problems(self) -> list[str]:
        """Why the erasure is incomplete."""
        return [f"{one.name}: {one.problem}" for one in self.stores if one.problem]

    def to_dict(self) -> dict[str, Any]:
        """Return the receipt as JSON values."""
        return asdict(self) | {"time": self.time.isoformat()}


def describe_spelling(places: Collection[int]) -> str:
    """Return the problem with subjects such as `007` that were found in a column of integers."""
    if not places:
        return ""
    return (
        f"subject {min(places) + 1} is in a column of integers, so its predictions and later"
        " training use another spelling; also name it without leading zeros, sign or decimals"
    )


def describe_error(error: Exception, erasure: Erasure) -> str:
    """Return a store's error without the subjects. An unknown error could quote any record."""
    if isinstance(error, KNOWN_ERRORS):
        return hide_subjects(format_error(error), erasure)
    return f"failed with {type(error).__name__}; check that the store is available and undamaged"


def hide_subjects(text: str, erasure: Erasure) -> str:
    """Replace each subject, also if it is escaped. Parts of longer words and addresses stay."""
    forms = {form for one in erasure.subjects for form in list_encodings(one)}
    lowered = text.lower()
    for form in sorted((one for one in forms if one.lower() in lowered), key=len, reverse=True):
        whole = rf"(?<![^\W_])(?<!\d\.){re.escape(form)}(?![^\W_]|\.\d)"
        text = re.sub(whole, HIDDEN, text, flags=re.IGNORECASE)
    for words in () if erasure.subjects else _WORDS:  # a list has only digests
        text = words.sub(lambda word: HIDDEN if word[0] in erasure.erasures else word[0], text)
    return text
