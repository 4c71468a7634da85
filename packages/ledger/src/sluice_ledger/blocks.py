"""Columnar storage for one request's predictions, much cheaper than one record per row."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from sluice_ledger.records import Prediction


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictionBlock:
    """Consecutive rows of one request. The fields have the same meaning as in `Prediction`."""

    request_id: str
    first_row: int
    deployment: str
    revision: str
    predictions: list[str]
    confidences: list[float] | None
    mirrored: bool
    at: float
    segments: dict[str, list[str]] | None = None
    """The segment of each row, by segment key."""
    subject: str | None = None
    row_subjects: list[str | None] | None = None

    def __post_init__(self) -> None:
        if self.confidences is not None and len(self.confidences) != len(self.predictions):
            raise ValueError("a block must have one confidence per prediction, or no confidences")
        if self.segments and {*map(len, self.segments.values())} != {len(self.predictions)}:
            raise ValueError("each segment column of a block must have one value per prediction")
        if self.row_subjects and len(self.row_subjects) != len(self.predictions):
            raise ValueError("a block must have one row subject per prediction, or none")

    @property
    def rows(self) -> range:
        """The row indexes within the request."""
        return range(self.first_row, self.first_row + len(self.predictions))


@runtime_checkable
class BlockLedger(Protocol):
    """A ledger that stores blocks faster than individual rows."""

    def append_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """Store the blocks, with the same effect as `Ledger.append_predictions` on their rows."""
        ...


def count_rows(blocks: Iterable[PredictionBlock]) -> int:
    """Return the total number of rows in the blocks."""
    return sum(len(block.predictions) for block in blocks)


def expand_blocks(blocks: Iterable[PredictionBlock]) -> Iterator[Prediction]:
    """Yield one `Prediction` per row."""
    for block in blocks:
        columns = block.segments.items() if block.segments else ()
        for place, prediction in enumerate(block.predictions):
            yield Prediction(
                request_id=block.request_id,
                row=block.first_row + place,
                deployment=block.deployment,
                revision=block.revision,
                prediction=prediction,
                confidence=block.confidences[place] if block.confidences else None,
                mirrored=block.mirrored,
                at=block.at,
                segments={key: names[place] for key, names in columns} if columns else None,
                subject=block.subject,
                row_subject=block.row_subjects[place] if block.row_subjects else None,
            )
