"""Runs a shadow candidate on a batch, so that it can be evaluated without live traffic.

The predictions of both revisions are recorded as mirrored. Gates count them like mirrored requests,
and the monitor does not count them again.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress

import pyarrow as pa
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Prediction, canonical_text
from sluice_ledger.segments import read_segment_policy
from sluice_ledger.url import open_ledger
from sluice_package.package import ModelPackage
from sluice_package.reference import CONFIDENCE, PREDICTION
from sluice_package.segments import SegmentColumn, list_definitions, read_segments

from sluice_components.predict.answers import Answers, BatchModel
from sluice_components.predict.errors import BatchError
from sluice_components.predict.inputs import InputReader
from sluice_components.predict.job import BatchJob, Locations
from sluice_components.predict.model import open_model
from sluice_components.predict.recorder import WRITE_ROWS, BatchRecorder
from sluice_components.predict.segments import SEGMENTS, append_segments
from sluice_components.predict.source import SourceRows
from sluice_components.predict.training_source import TrainingSource
from sluice_components.predict.views import add_view_features
from sluice_components.table.spool import open_spool

Answer = Callable[[pa.Table], Answers]


class Shadow:
    """Runs the candidate of a deployment on one batch."""

    def __init__(
        self, job: BatchJob, rows: SourceRows, stable: Answer, recorder: BatchRecorder
    ) -> None:
        assert job.model.candidate is not None
        self._job, self._candidate = job, job.model.candidate
        self._rows, self._stable, self._recorder = rows, stable, recorder

    def record(self, locations: Locations, now: float, on_rows: Callable[[int], None]) -> int:
        """Predict the mirrored share of the rows, and return the number of pairs recorded.

        Raises:
            BatchError: The candidate fails on a row that stable predicts. Nothing is recorded.
        """
        with (
            open_model(self._candidate, locations.tracking_uri) as (_, package),
            open_spool() as spool,
            ExitStack() as stack,
        ):
            model, training = BatchModel(package), TrainingSource.from_package(package)
            needed = training.list_required([column.name for column in model.columns])
            self._rows.require_columns(needed, "which the candidate needs")
            self._rows = add_view_features(self._rows, self._job, training, locations.base, stack)
            reader = InputReader(
                self._rows, self._job.source, training, model.columns, locations.base
            )
            segments = self._list_segments(package, locations)
            for pairs in self._answer(
                lambda piece: model.answer(reader.convert(piece)), segments, on_rows
            ):
                spool.add(pairs)
            with closing(self._open_ledger(locations)) as ledger:
                for part in (part for piece in spool for part in piece.to_batches(WRITE_ROWS)):
                    ledger.append_predictions(self._build_predictions(part, now))
            return spool.rows

    def _open_ledger(self, locations: Locations) -> Ledger:
        return open_ledger(locations.ledger, self._job.model.namespace)

    def _list_segments(self, package: ModelPackage, locations: Locations) -> list[SegmentColumn]:
        """Return the candidate's segment columns and those that gates have requested."""
        declared, policy = read_segments(package), None
        # an older service has no policies, and an outage is reported when the pairs are written
        with suppress(LedgerError), closing(self._open_ledger(locations)) as ledger:
            deployment = self._job.model.deployment
            policy = read_segment_policy(ledger, deployment, self._candidate.revision)
        names = {*(one.column for one in declared), *(policy.columns if policy else ())}
        known = list_definitions(package.contract, package.profile, declared)
        return [one for name, one in known.items() if name in names]

    def _answer(
        self, candidate: Answer, segments: Sequence[SegmentColumn], on_rows: Callable[[int], None]
    ) -> Iterator[pa.Table]:
        done, percent = 0, self._job.model.mirror_percent
        for piece in self._rows.pieces:
            stable, tried = self._stable(piece), candidate(piece)
            places = tried.inputs.index.get_indexer(stable.inputs.index)
            if (places < 0).any():
                reasons = tried.refusals.by_reason - stable.refusals.by_reason
                raise BatchError(
                    f"it rejects rows that the stable revision accepts: {', '.join(reasons)}",
                    code="ShadowRejectedRows",
                )
            numbers = stable.inputs.index.to_numpy() + done + 1
            if (is_mirrored := numbers * percent % 100 < percent).any():
                outputs = (stable.outputs, tried.outputs.take(places))
                columns = [numbers, *(one.to_struct_array() for one in outputs)]
                pairs = pa.table(columns, names=["number", "stable", "candidate"])
                revision, inputs = self._candidate.revision, tried.inputs.iloc[places]
                yield append_segments(pairs, segments, revision, inputs, piece).filter(is_mirrored)
            done += len(piece)
            on_rows(done)

    def _build_predictions(self, pairs: pa.RecordBatch, now: float) -> list[Prediction]:
        sides = {"stable": self._job.model, "candidate": self._candidate}
        return [
            Prediction(
                request_id=self._recorder.tagger.name_request(pair["number"]),
                row=0,
                deployment=self._job.model.deployment,
                revision=choice.revision,
                prediction=canonical_text(pair[side][PREDICTION]),
                confidence=pair[side].get(CONFIDENCE),
                mirrored=True,
                at=now,
                segments=pair.get(SEGMENTS) if side == "candidate" else None,
            )
            for pair in pairs.to_pylist()
            for side, choice in sides.items()
        ]
