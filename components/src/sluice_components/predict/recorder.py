"""Records a deployment's batch in the ledger after the target is written.

All IDs are derived from the content, so a repeated batch is counted once.
"""

import math
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import compress
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow as pa
from sluice_core.text import format_count
from sluice_ledger.batch import PredictionColumns, digest_user, join_subjects, unpack_columns
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import (
    MAX_WAITING_REVIEWS,
    DocumentKey,
    DocumentKind,
    ReviewReason,
    ReviewRow,
    SummaryRecord,
)
from sluice_ledger.recorded_inputs import (
    UNFIT_ROW,
    InputBlock,
    InputStore,
    InputTable,
    is_sampled,
    list_subjects,
)
from sluice_ledger.records import Prediction, Target, canonical_text
from sluice_ledger.segments import ABSENT, MAX_COLUMNS, build_segment_key
from sluice_ledger.validation import MAX_CLASSES
from sluice_package.package import ModelPackage
from sluice_package.recorded_columns import find_recorded_columns
from sluice_package.reference import CONFIDENCE, PREDICTION
from sluice_package.review_policy import REASONS, ReviewPolicy, ReviewSelector
from sluice_package.segments import SegmentColumn, read_segments
from sluice_package.subjects import SubjectColumn, find_subject_column, spell_subject
from sluice_package.summary import Summary, summarize

from sluice_components.environment import digest_json
from sluice_components.errors import ContractError
from sluice_components.predict.answers import Answers, BatchModel
from sluice_components.predict.batch_revision import name_batch_revision
from sluice_components.predict.inputs import Cells
from sluice_components.predict.job import BatchJob, Locations
from sluice_components.predict.output import REQUEST_ID
from sluice_components.retry import retry
from sluice_components.table.convert import convert_column
from sluice_components.table.declared import find_declared, to_input, to_text
from sluice_components.table.spool import TableSpool
from sluice_components.table.times import drop_far_times, is_time

WRITE_ROWS: Final = 5_000
"""Predictions per write. Model servers can write between two of these."""
_ID_DIGITS: Final = 16
_INPUTS: Final = "inputs"
_EXTRAS: Final = "extras"
_SUBJECT: Final = "subject"

SEGMENTS: Final = "segments"
"""The column of a spooled table that holds `Prediction.segments`."""


@dataclass(frozen=True, slots=True)
class RowTagger:
    """Assigns request IDs and segments to the rows of a batch. It can be sent to a worker."""

    batch_id: str
    revision: str
    segments: tuple[SegmentColumn, ...]
    subjects: tuple[SubjectColumn, ...] = ()
    """The column that the job names and that of the project, as far as they exist."""
    extras: tuple[str, ...] = ()
    """The keys and time of views and the segment columns, which are recorded with the inputs."""

    def name_request(self, number: int) -> str:
        """Return the request ID of a row. Rows are numbered from 1."""
        return f"batch-{self.batch_id}-{number}"

    def tag(
        self, piece: pa.Table, answers: Answers, rows_before: int, cells: Cells
    ) -> tuple[pa.Array, pa.Table | None]:
        """Return the request IDs of a chunk's predicted rows, and their records if it has any."""
        numbers = (answers.inputs.index + rows_before + 1).tolist()
        ids = pa.array([self.name_request(number) for number in numbers], pa.string())
        if not numbers:
            return ids, None
        inputs = pa.Table.from_pandas(answers.inputs, preserve_index=False).to_struct_array()
        table = answers.outputs.append_column(REQUEST_ID, ids).append_column(_INPUTS, inputs)
        extras = {
            name: cells[name].values  # noqa: PD011 - Arrow
            if name in cells
            else to_input(piece[name], find_declared(piece.field(name)))
            for name in self.extras
            if name in cells or name in piece.schema.names
        }
        if extras:
            predicted = pa.table(extras).take(answers.inputs.index.to_numpy())
            table = table.append_column(_EXTRAS, predicted.to_struct_array())
        if digests := [_digest_subjects(one, piece, answers) for one in self.subjects]:
            joined = list(map(join_subjects, digests[0], digests[-1]))
            table = table.append_column(_SUBJECT, pa.array(joined, pa.string()))
        return ids, append_segments(table, self.segments, self.revision, answers.inputs, piece)


def _digest_subjects(subject: SubjectColumn, piece: pa.Table, answers: Answers) -> list[str | None]:
    if subject.name not in piece.schema.names:
        return [None] * len(answers.inputs)
    cells = to_text(piece[subject.name]).take(answers.inputs.index.to_numpy()).to_pylist()
    texts = (
        spell_subject(one or "", is_integer=subject.is_integer, width=subject.width)
        for one in cells
    )
    return [digest_user(one) if one else None for one in texts]


class BatchRecorder:
    """Spools predictions on disk until they can be recorded."""

    def __init__(self, job: BatchJob, model: BatchModel, content: Any, spool: TableSpool) -> None:
        """Create a recorder. `content` is a plain value that changes when the rows do."""
        self._choice = choice = job.model
        self._model = model
        self._spool = spool
        self._revision = name_batch_revision(choice.revision)
        self._id = digest_json([choice.revision, choice.digest, content])[-_ID_DIGITS:]
        segments = tuple(read_segments(model.package))
        default = find_subject_column(model.package)
        subjects: tuple[SubjectColumn, ...] = (default,) if default else ()
        if job.subject and not (default and default.name == job.subject):
            subjects = (SubjectColumn(job.subject), *subjects)
        lookup = model.package.views.lookup_columns if model.package.views else ()
        extras = (one.name for one in (*lookup, *find_recorded_columns(model.package).optional))
        self.tagger = RowTagger(self._id, choice.revision, segments, subjects, tuple(extras))
        self.warnings: list[str] = []

    def add(self, records: pa.Table) -> None:
        """Spool the rows that the tagger has built for a chunk."""
        self._spool.add(records)

    def record(
        self, locations: Locations, summary: Summary, on_rows: Callable[[int], None]
    ) -> None:
        """Write the reference, the predictions, the rows for review and finally the summary.

        Raises:
            LedgerError: A write failed.
        """
        choice, done, shared = self._choice, 0, Summary()
        with locations.open_ledger(choice.namespace) as ledger:
            self._declare(ledger)
            selector = self._read_policy(ledger)
            recorder = BatchInputRecorder(ledger, choice.deployment, self._model.package)
            for part in (part for piece in self._spool for part in piece.to_batches(WRITE_ROWS)):
                nested = [name for name in (_INPUTS, _EXTRAS) if name in part.schema.names]
                predictions = self._build_predictions(part, summary.end)
                ledger.append_predictions(predictions)
                recorder.add(predictions, [part[name] for name in nested])
                if selector is not None:
                    inputs = pa.Table.from_struct_array(part[_INPUTS]).to_pandas()
                    ledger.append_reviews(self._select_reviews(selector, inputs, predictions))
                if summary.new_categories:
                    shared = shared.merge(self._summarize_shared(part, predictions))
                done += len(part)
                on_rows(done)
            self.warnings = recorder.finish()
            summary = summary.model_copy(update={"new_categories": shared.new_categories})
            record = SummaryRecord(
                summary_id=f"batch-{self._id}",
                deployment=choice.deployment,
                revision=choice.revision,
                body=summary.model_dump_json(),
            )
            ledger.append_summaries([record])

    def _summarize_shared(self, part: pa.RecordBatch, predictions: Sequence[Prediction]) -> Summary:
        """Summarize rows again, without the new categories that few subjects have."""
        people = list_subjects((), [one.row_subject for one in predictions], ())
        if (views := self._model.package.views) and _EXTRAS in part.schema.names:
            extras = pa.Table.from_struct_array(part[_EXTRAS])
            keys = {key.name for key in views.keys}.intersection(extras.column_names)
            people += (extras[name].to_pylist() for name in keys)
        inputs = pa.Table.from_struct_array(part[_INPUTS]).to_pandas()
        predicted = part[PREDICTION].to_numpy(zero_copy_only=False)
        return summarize(self._model.reference, inputs, predicted, people=people)

    def _build_key(self, kind: DocumentKind) -> DocumentKey:
        return DocumentKey(
            kind=kind, deployment=self._choice.deployment, name=self._choice.revision
        )

    def _declare(self, ledger: Ledger) -> None:
        reference = self._model.reference
        ledger.put_document(self._build_key(DocumentKind.REFERENCE), reference.model_dump_json())
        target = Target(
            deployment=self._choice.deployment,
            revision=self._revision,
            classes=reference.contract.classes,
            are_texts=self._model.predictor.has_text_classes,
        )
        if len(target.classes) <= MAX_CLASSES:
            ledger.declare_targets([target])

    def _read_policy(self, ledger: Ledger) -> ReviewSelector | None:
        found = ledger.get_document(self._build_key(DocumentKind.REVIEW_POLICY))
        if found is None:
            return None
        policy = ReviewPolicy.model_validate_json(found.body)
        rng = np.random.default_rng(int(self._id, 16))
        return ReviewSelector(policy, self._model.reference, self._model.package.profile, rng)

    def _build_predictions(self, part: pa.RecordBatch, at: float) -> PredictionColumns:
        def read(name: str) -> list[Any]:
            return part[name].to_pylist() if name in part.schema.names else [None] * len(part)

        shared = {"deployment": self._choice.deployment, "revision": self._revision, "at": at}
        packed = {
            "request_id": read(REQUEST_ID),
            "row": 0,
            "prediction": list(map(canonical_text, read(PREDICTION))),
            "confidence": read(CONFIDENCE),
            "mirrored": False,
            "segments": read(SEGMENTS),
            "subject": None,
            "row_subject": read(_SUBJECT),
        }
        return PredictionColumns(unpack_columns(packed | shared))

    def _select_reviews(
        self, selector: ReviewSelector, inputs: pd.DataFrame, answers: Sequence[Prediction]
    ) -> list[ReviewRow]:
        """Select this chunk's share of the review queue, so later rows do not fill it all."""
        limit = math.ceil(MAX_WAITING_REVIEWS * len(answers) / self._spool.rows)
        has_confidence = self._model.predictor.has_confidence
        confidences = np.array([one.confidence for one in answers]) if has_confidence else None
        selected = selector.select(inputs, confidences, dict.fromkeys(REASONS, limit))
        return [
            ReviewRow(
                request_id=answer.request_id,
                row=answer.row,
                deployment=answer.deployment,
                revision=answer.revision,
                inputs=one.inputs,
                prediction=answer.prediction,
                confidence=answer.confidence,
                reason=ReviewReason(one.reason),
                at=answer.at,
            )
            for one, answer in ((one, answers[one.position]) for one in selected)
        ]


class BatchInputRecorder:
    """Samples and sends the rows of one batch.

    It stores inputs under `spec.recording`. A failure does not fail the batch.
    """

    def __init__(self, ledger: InputStore, deployment: str, package: ModelPackage) -> None:
        """Read the deployment's policy."""
        self._ledger, self._deployment = ledger, deployment
        self._layout = find_recorded_columns(package)
        self._keys = [key.name for key in package.views.keys] if package.views else []
        self._dropped, self._problem, self._has_failed = 0, "", False
        self._policy = ledger.read_recording(deployment).policy

    def add(self, predictions: Sequence[Prediction], parts: Sequence[pa.StructArray]) -> None:
        """Store the sampled rows, whose columns are the fields of `parts`."""
        if (policy := self._policy) is None:
            return
        mask = [is_sampled(one.request_id, 0, policy.sample_rate) for one in predictions]
        if not any(mask):
            return
        tables = (pa.Table.from_struct_array(one.filter(mask)) for one in parts)
        columns = {name: one[name] for one in tables for name in one.column_names}
        for block in self._build_table(list(compress(predictions, mask)), columns).split(policy):
            if block is None:
                self._dropped, self._problem = self._dropped + 1, UNFIT_ROW
            elif self._has_failed or not self._send(block):
                self._dropped += block.count_rows()

    def finish(self) -> list[str]:
        """Report the dropped rows to the ledger, and return a warning if there are any."""
        if not self._dropped:
            return []
        with suppress(LedgerError):
            self._ledger.report_dropped_inputs(self._deployment, self._dropped, self._problem)
        rows = format_count(self._dropped, "row")
        return [f"the inputs of {rows} were not recorded: {self._problem}"]

    def _send(self, block: InputBlock) -> bool:
        try:
            retry(lambda: self._ledger.append_inputs(block), StoreError)
        except LedgerError as error:
            self._problem, self._has_failed = str(error), True
        return not self._has_failed

    def _build_table(
        self, rows: Sequence[Prediction], columns: dict[str, pa.ChunkedArray]
    ) -> InputTable:
        # An invalid segment column is omitted, because null would mean a missing value.
        for one in (one for one in self._layout.optional if one.name in columns):
            with suppress(ContractError):
                found = convert_column(columns.pop(one.name), one.type, one.name)
                if found.unreadable.null_count == len(rows):
                    columns[one.name] = found.values  # noqa: PD011 - not pandas
        types = {name: kind for name, kind in self._layout.types.items() if name in columns}
        keys = [_to_cells(columns[name]) for name in self._keys]
        header = InputBlock(
            deployment=self._deployment,
            revision=rows[0].revision,
            requests=[(one.request_id, one.at, [0]) for one in rows],
            types=types,
            withheld=self._layout.withheld,
            body="",
            subjects=list_subjects((), [one.row_subject for one in rows], keys),
        )
        return InputTable(header, {name: _to_cells(columns[name]) for name in types})


def _to_cells(values: pa.ChunkedArray) -> list[Any]:
    if pa.types.is_timestamp(values.type):
        values = values.cast(pa.timestamp("us"), safe=False).cast(pa.int64())
    return list(values.to_pylist())


def append_segments(
    table: pa.Table,
    definitions: Iterable[SegmentColumn],
    revision: str,
    inputs: pd.DataFrame,
    piece: pa.Table,
) -> pa.Table:
    """Return the table with the column `SEGMENTS`, or unchanged if there are no definitions.

    Args:
        table: One row for each row of `inputs`.
        definitions: The columns to tag.
        revision: The revision whose package defines them.
        inputs: The model's inputs, indexed by their position in `piece`.
        piece: The source rows, which may have the columns that are not inputs.
    """
    tags = {
        build_segment_key(revision, one.column): _assign(one, inputs, piece)
        for one in list(definitions)[:MAX_COLUMNS]
    }
    return table.append_column(SEGMENTS, pa.table(tags).to_struct_array()) if tags else table


def _assign(definition: SegmentColumn, inputs: pd.DataFrame, piece: pa.Table) -> list[str]:
    values: Any
    if definition.column in inputs:
        values = pa.array(inputs[definition.column], from_pandas=True)
    elif definition.column in piece.schema.names:
        values = to_input(piece[definition.column], find_declared(piece.field(definition.column)))
        values = drop_far_times(values) if is_time(values.type) else values
        values = values.take(inputs.index.to_numpy())
    else:
        return [ABSENT] * len(inputs)
    return definition.assign(values.to_pylist())
