"""Predicts one chunk of a batch, in this process or on a Spark worker."""

import shutil
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path

import pyarrow as pa
from sluice_package.package import ModelPackage
from sluice_package.summary import Summary

from sluice_components.predict.answers import Answers, BatchModel
from sluice_components.predict.inputs import Cells, InputReader
from sluice_components.predict.output import OutputTable
from sluice_components.predict.recorder import RowTagger


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictedPiece:
    """The result for one chunk."""

    output: pa.Table
    records: pa.Table | None
    """The rows for the ledger, if the batch is recorded and the chunk has predictions."""
    summary: Summary
    reasons: Counter[str]
    hints: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class PiecePredictor:
    """Everything that is needed to predict any chunk of one batch."""

    answer: Callable[[Cells], Answers]
    reader: InputReader
    output: OutputTable
    tagger: RowTagger | None

    def predict(self, piece: pa.Table, rows_before: int) -> PredictedPiece:
        """Convert, validate and predict the rows of a chunk."""
        cells = self.reader.convert(piece)
        answers = self.answer(cells)
        ids, records = (
            self.tagger.tag(piece, answers, rows_before, cells) if self.tagger else (None, None)
        )
        return PredictedPiece(
            output=self.output.build(piece, answers, ids),
            records=records,
            summary=answers.summary,
            reasons=answers.refusals.by_reason,
            hints=answers.refusals.hints,
        )


def stage_model(package: ModelPackage, folder: Path, **outputs: bool) -> Callable[[Cells], Answers]:
    """Copy a package to a folder, and return a picklable function that predicts with the copy."""
    shutil.copytree(package.folder, folder, dirs_exist_ok=True)
    return partial(_answer, folder, package.digest, outputs)


def _answer(folder: Path, digest: str, outputs: dict[str, bool], cells: Cells) -> Answers:
    return _load_model(folder, digest, **outputs).answer(cells)


@lru_cache(maxsize=1)
def _load_model(folder: Path, digest: str, **outputs: bool) -> BatchModel:
    """Verify and load a package once per worker process."""
    return BatchModel(ModelPackage.open(folder, digest), **outputs)
