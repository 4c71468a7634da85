"""Batch prediction: reads the source, predicts, writes the target and records the batch."""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from tempfile import gettempdir
from typing import Any
from unicodedata import is_normalized

import pyarrow as pa
from sluice_ledger.errors import LedgerError, StoreError
from sluice_package.bins import NEW, CategoryBins
from sluice_package.reference import Reference
from sluice_package.summary import Summary

from sluice_components.errors import DataError, StoreUnavailableError
from sluice_components.parameter import unpack
from sluice_components.personal import HIDDEN, find_personal
from sluice_components.predict.answers import Answers, BatchModel
from sluice_components.predict.full_disk import name_full_disk
from sluice_components.predict.inputs import Cells, InputReader
from sluice_components.predict.job import LEDGER_URL, BatchJob, BatchReport, Locations
from sluice_components.predict.model import open_model
from sluice_components.predict.model_rows import STABLE, ModelRows
from sluice_components.predict.output import OutputTable
from sluice_components.predict.piece_predictor import PiecePredictor, stage_model
from sluice_components.predict.pieces import LocalPieces, Pieces, StagedPieces
from sluice_components.predict.progress import OnRows, ProgressLog
from sluice_components.predict.recorder import BatchRecorder
from sluice_components.predict.shadow import Shadow, describe_failure
from sluice_components.predict.source import SourceRows, read_rows
from sluice_components.predict.target import check_target, open_target, require_apart
from sluice_components.predict.training_source import TrainingSource
from sluice_components.predict.views import add_view_features
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure
from sluice_components.table.spool import open_spool


def predict(
    job: BatchJob,
    locations: Locations,
    on_rows: OnRows = lambda *_: None,
    clock: Callable[[], float] = time.time,
) -> BatchReport:
    """Write one target row per source row. On error, the target is left unchanged.

    Raises:
        UnknownModelError: There is no such model.
        PackageError: The package is corrupt or cannot run here.
        DataError: The source is missing, corrupt or empty, or lacks a column.
        OutputError: The target cannot be written.
        SparkError: The job has Spark settings, and Spark is unavailable or fails.
    """
    job = job.fill_date(datetime.fromtimestamp(clock(), UTC).date())
    check_target(job)
    with (
        name_full_disk(f"{gettempdir()} (temporary files; set TMPDIR to use another folder)"),
        ExitStack() as stack,
    ):
        choice, package = stack.enter_context(open_model(job.model, locations.tracking_uri))
        require_apart(job, str(package.folder))
        training = TrainingSource.from_package(package)
        model = BatchModel(package, probabilities=job.probabilities, reasons=job.reasons)
        batch = _Batch(job.model_copy(update={"model": choice}), locations, model, on_rows)
        try:
            batch.write(training, stack)
        except DataError as error:
            if not find_personal([*training.columns, *batch.model.columns]):
                raise
            # drop the cause, which also quotes the data
            raise type(error)(error.without_data, code=error.code) from None
        return batch.record(clock())


@report_permanent_failure()
def predict_plain(job: dict[str, Any], locations: dict[str, str], report: str) -> dict[str, Any]:
    """Run `predict` with plain pipeline arguments, and return the model and row counts."""
    wanted = BatchJob.model_validate(unpack(job))
    ledger = locations["ledger"] or os.environ.get(LEDGER_URL, "")
    places = Locations.model_validate(locations | {"ledger": ledger})
    log = ProgressLog(lambda line: print(line, flush=True))  # noqa: T201 - to the log
    done = retry(lambda: predict(wanted, places, log.show), StoreUnavailableError)
    for warning in done.warnings:
        log.write(f"warning: {warning}")
    Path(report).write_text(done.model_dump_json(), encoding="utf-8")
    done.require_success()
    return {"model": done.model.uri, "rows": done.rows, "answered": done.summary.rows}


@dataclass(slots=True)
class _Batch:
    """The state and running totals of one batch."""

    job: BatchJob
    locations: Locations
    model: BatchModel
    on_rows: OnRows
    recorder: BatchRecorder | None = None
    shadow: Shadow | None = None
    rows: int = 0
    summary: Summary = field(default_factory=Summary)
    reasons: Counter[str] = field(default_factory=Counter)
    hints: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    def write(self, training: TrainingSource, stack: ExitStack) -> None:
        job, columns = self.job, self.model.columns
        stable = ModelRows(STABLE, self.model.package) if job.model.candidate else None
        read = job
        if stable and job.keep is not None:  # the shadow needs the IDs and times of the rows
            ids = (one.name for one in stable.matcher.columns)
            read = job.model_copy(update={"keep": (*job.keep, *ids)})
        with open_target(job) as write:
            pieces, answer = self._open_engine(stack)
            names = [column.name for column in columns]
            rows = read_rows(read, training, names, pieces, lambda n: self.on_rows("read", n, None))
            rows = add_view_features(rows, job, training, self.locations.base, stack)
            reader = InputReader(rows, job.source, training, columns, self.locations.base)
            for address in () if job.table else reader.joined:
                require_apart(job, address)
            self._start_recorder([rows.digest, *reader.joined.values()], stack)
            output = OutputTable(job, rows, self.model.outputs, has_ids=self.recorder is not None)
            self.warnings += self.model.warnings
            self.warnings += [*rows.warnings, *reader.warnings, *output.warnings]
            tagger = self.recorder.tagger if self.recorder else None
            if tagger and tagger.subjects and tagger.subjects[0].name not in rows.schema.names:
                self.warnings.append(
                    f"{rows.title}: there is no column {tagger.subjects[0].name!r}, the model's"
                    " subject, so `sluice erase` cannot find these predictions; add the column, or"
                    " pass --subject-column"
                )
            predictor = PiecePredictor(answer=answer, reader=reader, output=output, tagger=tagger)
            self.warnings += write(output.schema, self._answer(rows, predictor))
        if tagger and stable and job.model.candidate:
            self.shadow = Shadow(
                job=job,
                locations=self.locations,
                rows=rows,
                stable=stable,
                candidate=job.model.candidate,
                tagger=tagger,
                has_text_classes=self.model.predictor.has_text_classes,
                on_rows=lambda n: self.on_rows("mirrored", n, self.rows),
                warnings=self.warnings,
            )
        if tagger and job.model.idle_gates:
            self.warnings.append(
                "the rollout waits for online requests, and batches cannot satisfy"
                f" {', '.join(job.model.idle_gates)}. If this model only scores batches, apply the"
                f" policy from `sluice rollout init {job.model.deployment} --batch`"
            )

    def _open_engine(self, stack: ExitStack) -> tuple[Pieces, Callable[[Cells], Answers]]:
        """Return the store for the source's rows, and the function that predicts them there."""
        if self.job.spark is None:
            return LocalPieces(stack.enter_context(open_spool())), self.model.answer
        from sluice_components.spark.session import SparkSession  # noqa: PLC0415 - slow to import

        session = stack.enter_context(SparkSession(self.job.spark))
        outputs = self.job.model_dump(include={"probabilities", "reasons"})
        answer = stage_model(self.model.package, session.scratch(), **outputs)
        return StagedPieces(session), answer

    def _start_recorder(self, digests: list[str], stack: ExitStack) -> None:
        choice = self.job.model
        if not (choice.deployment and self.job.record):
            return
        if self.locations.ledger:
            self.recorder = BatchRecorder(
                self.job, self.model, digests, stack.enter_context(open_spool())
            )
        else:
            self.warnings.append(
                f"{choice.deployment}: no ledger is configured, so this batch is not monitored; "
                f"pass --ledger, or set {LEDGER_URL}"
            )

    def _answer(self, rows: SourceRows, predictor: PiecePredictor) -> Iterator[pa.Table]:
        for done in rows.pieces.map(predictor.predict):
            if self.recorder and done.records is not None:
                self.recorder.add(done.records)
            yield done.output
            self.rows += len(done.output)
            self.summary = self.summary.merge(done.summary)
            self.reasons += done.reasons
            self.hints = {**done.hints, **self.hints}
            self.on_rows("predicted", self.rows, rows.pieces.rows)

    def record(self, now: float) -> BatchReport:
        reference = self.model.reference
        # spread the rows over the period in which the training data had as many
        seconds = self.rows / reference.rows * reference.variation.seconds if reference.rows else 0
        summary = self.summary.model_copy(update={"start": now - seconds, "end": now})
        error = self._tell_ledger(self.recorder, summary) if self.recorder else ""
        mirrored = self._mirror(self.shadow, now) if self.shadow and not error else 0
        hints = [
            f"{name}: {hint} (pass it as --source KEY=VALUE)" for name, hint in self.hints.items()
        ]
        return BatchReport(
            model=self.job.model,
            source=self.job.source.title,
            target=self.job.target_title,
            reference=reference,
            summary=summary,
            rows=self.rows,
            reasons=dict(self.reasons.most_common()),
            warnings=(*self.warnings, *hints, *_list_new_categories(reference, summary)),
            recorded=self.recorder is not None and not error,
            mirrored=mirrored,
            training_rows=self.shadow.training_rows if self.shadow else 0,
            ledger_error=error,
        )

    def _mirror(self, shadow: Shadow, now: float) -> int:
        try:
            return shadow.record(now)
        except Exception as error:  # noqa: BLE001 - a candidate must not fail stable's batch
            cause = describe_failure(error)
            self.warnings.append(f"the shadow candidate was not evaluated on this batch: {cause}")
            return 0

    def _tell_ledger(self, recorder: BatchRecorder, summary: Summary) -> str:
        """Record the batch. Return the error message, or an empty string on success."""

        def show(rows: int) -> None:
            self.on_rows("recorded", rows, summary.rows)

        try:
            retry(lambda: recorder.record(self.locations, summary, show), StoreError)
        except LedgerError as error:
            return str(error)
        self.warnings += recorder.warnings
        return ""


def _list_new_categories(reference: Reference, summary: Summary) -> Iterator[str]:
    """Warn about unseen categories, which change predictions even without a drift alarm."""
    for name, counts in summary.inputs.items():
        bins = reference.inputs[name]
        if isinstance(bins, CategoryBins) and counts[NEW] and not bins.counts[NEW]:
            examples = ", ".join(map(_show_category, summary.new_categories.get(name, ())))
            yield (
                f"{name}: {counts[NEW]:,} of {summary.rows:,} predictions are for a category that "
                f"was not seen in training ({examples or HIDDEN}); if it should be a known "
                "category, correct its spelling, or pass --source encoding=NAME"
            )


def _show_category(text: str) -> str:
    """Quote a category, escaping non-NFC text that would look like a known category."""
    return repr(text) if is_normalized("NFC", text) else ascii(text)
