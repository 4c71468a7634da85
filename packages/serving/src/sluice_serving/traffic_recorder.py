"""Summarizes inputs and predictions for the monitor in the background.

This never blocks or fails a request. Every row is either in exactly one ledger summary or counted
as dropped. Counting and shipping use separate threads, so rows do not pile up if the ledger hangs.
"""

import atexit
import logging
import threading
import time
from collections.abc import Callable, Iterable

from sluice_ledger.url import find_sqlite_file
from sluice_package.logged_features import LoggedViews
from sluice_package.package import ModelPackage
from sluice_package.portable.columns import Columns
from sluice_package.reference import Reference
from sluice_package.summary import Summary

from sluice_serving.feature_logger import FeatureLogger
from sluice_serving.input_recorder import Extras, InputRecorder, ServedInputs
from sluice_serving.metrics import MonitorMetrics
from sluice_serving.monitor_shipper import MonitorShipper, SummaryQueue
from sluice_serving.recorder import AnsweredRequest, RevisionLabels
from sluice_serving.review_sampler import ReviewSampler
from sluice_serving.segment_tagger import SegmentTagger
from sluice_serving.served_features import ServedFeatures
from sluice_serving.settings import RuntimeSettings
from sluice_serving.trace import TraceLog
from sluice_serving.traffic_batch import TrafficBatch

TICK_SECONDS = 1.0
BATCH_ROWS = 200
"""A batch with this many rows is summarized at the next tick."""
PORTION_ROWS = 30_000
"""A batch with this many rows is summarized immediately, as a larger one would delay requests."""
MIRRORED_ROWS = 5000
"""The mirrored rows that are summarized in each interval."""
EXAMINED_FAILURES = 10
"""The failures whose cause is searched in each tick. The search runs the model again."""
SUMMARY_SECONDS = 55.0
"""The minimum interval between small summaries. The first rows after a pause do not wait."""
LOCAL_SUMMARY_SECONDS = 3.0
MAX_WAITING_VALUES = 20_000_000
"""The buffer limit, which is far more than a server can parse in one tick."""
CLOSE_SECONDS = 4.0
logger = logging.getLogger("mlserver.sluice")


class TrafficRecorder:
    """Sends summaries and rows to review to the ledger. It is closed at process exit."""

    def __init__(
        self,
        settings: RuntimeSettings,
        package: ModelPackage,
        tagger: SegmentTagger | None = None,
        *,
        has_inputs: bool = True,
    ) -> None:
        """Without inputs, only predictions are summarized, and no row is reviewed or recorded."""
        labels = RevisionLabels(deployment=settings.deployment, revision=settings.revision)
        self._trace = TraceLog(logger)
        self._metrics = MonitorMetrics(settings.deployment, settings.revision)
        self._reference = _build_reference(package, self._trace)
        self._names = frozenset(column.name for column in package.contract.input.columns)
        self._summaries = SummaryQueue()
        self._sampler = ReviewSampler(labels, self._reference, package.profile)
        self.shipper = MonitorShipper(
            settings, self._reference, self._summaries, self._sampler, tagger
        )
        self.features: FeatureLogger | None = None
        """Logs served features, also those of mirrored requests."""
        if package.views and settings.feature_log_rate:
            self.features = FeatureLogger(
                settings, LoggedViews.from_package(package, package.views)
            )
            self.shipper.add_feature_log(self.features)
        self.inputs = InputRecorder(settings, package)
        self.inputs.is_active = has_inputs
        if has_inputs:
            self.shipper.add_inputs(self.inputs)
        is_local = find_sqlite_file(settings.ledger) is not None
        self._interval = LOCAL_SUMMARY_SECONDS if is_local else SUMMARY_SECONDS
        self._due = 0.0
        self._batch = TrafficBatch()
        self._mirrored, self._mirrored_due = TrafficBatch(), 0.0
        self._examined = 0
        self._lock = threading.Lock()
        self._wake = threading.Event()
        self._closing = threading.Event()
        self._counting = threading.Thread(target=self._run_counter, name="counter", daemon=True)
        self._shipping = threading.Thread(target=self._run_shipper, name="summaries", daemon=True)

    def start(self) -> None:
        """Start the counting and shipping threads."""
        self._counting.start()
        self._shipping.start()
        atexit.register(self.close)

    def record(
        self,
        answered: AnsweredRequest,
        columns: Columns,
        features: ServedFeatures | None = None,
        extras: Extras | None = None,
    ) -> None:
        """Add a completed request. Its columns must not be modified later."""
        if self.inputs.is_active:
            self.inputs.record(ServedInputs(answered, columns, features, extras))
        with self._lock:
            if self._closing.is_set() or self._batch.values > MAX_WAITING_VALUES:
                self._metrics.dropped.inc(len(answered.answer.predictions))
            else:
                self._batch.add_answered(answered, columns, features)
                if self._batch.rows >= PORTION_ROWS:
                    self._wake.set()

    def record_mirrored(
        self, answered: AnsweredRequest, columns: Columns, features: ServedFeatures | None = None
    ) -> None:
        """Add a mirrored request, unless this interval's sample of them is already large."""
        with self._lock:
            if self._mirrored.rows < MIRRORED_ROWS:
                self._mirrored.add_answered(answered, columns, features)

    def record_refusal(self, rows: int, fields: Iterable[str], at: float) -> None:
        """Count a rejected request, ignoring field names that are not in the contract."""
        with self._lock:
            if self._closing.is_set():
                self._metrics.dropped.inc(rows)
            else:
                self._batch.add_refused(rows, self._names.intersection(fields), at)

    def record_failure(self, find_cause: Callable[[], str]) -> None:
        """Count a failed request by its cause, from which the operator explains a rollback."""
        self._examined += 1
        if self._examined <= EXAMINED_FAILURES:
            now = time.time()
            self.shipper.failures.add(Summary(start=now, end=now, failures={find_cause(): 1}))

    def count(self, now: float) -> None:
        """Summarize the buffered rows if due at the monotonic time `now`. Never raises."""
        self._examined = 0
        self._count_mirrored(now)
        with self._lock:
            batch = self._batch
            is_due = batch.rows >= BATCH_ROWS or now >= self._due or self._closing.is_set()
            if not (batch.rows and is_due):
                return
            self._batch, self._due = TrafficBatch(), now + self._interval
        try:
            self._summaries.add(batch.summarize(self._reference))
        except Exception as error:  # noqa: BLE001 - a manually built profile may not match
            self._metrics.dropped.inc(batch.rows)
            self._trace.note(
                f"Could not summarize traffic for the monitor (rows: {batch.rows})", error
            )
        try:
            self._sampler.sample(batch, now)
        except Exception as error:  # noqa: BLE001 - as above
            self._trace.note("Could not select rows for review", error)

    def close(self) -> None:
        """Count and ship once more. Rows that the ledger does not accept count as dropped."""
        atexit.unregister(self.close)
        self._closing.set()
        self._wake.set()
        self._shipping.join(CLOSE_SECONDS)
        self.inputs.close()
        if lost := self._summaries.clear():
            self._metrics.dropped.inc(lost)
            logger.error(
                "Dropped traffic summaries that could not be sent to the ledger (rows: %d)", lost
            )

    def _count_mirrored(self, now: float) -> None:
        with self._lock:
            batch = self._mirrored
            if not (batch.rows and (now >= self._mirrored_due or self._closing.is_set())):
                return
            self._mirrored, self._mirrored_due = TrafficBatch(), now + self._interval
        try:
            self.shipper.mirrored.add(batch.summarize(self._reference))
        except Exception as error:  # noqa: BLE001 - as for served rows
            self._trace.note("Could not summarize mirrored traffic for the monitor", error)

    def _run_counter(self) -> None:
        while not self._closing.is_set():
            self._wake.wait(TICK_SECONDS)
            self._wake.clear()
            self.count(time.monotonic())
            self.inputs.encode()
        self.count(time.monotonic())

    def _run_shipper(self) -> None:
        while not self._closing.wait(max(self.shipper.ship(time.monotonic()), TICK_SECONDS)):
            pass
        self._counting.join()
        self.inputs.encode(is_last=True)
        self.shipper.ship(time.monotonic())
        self.shipper.disconnect()


def _build_reference(package: ModelPackage, trace: TraceLog) -> Reference:
    """Build the reference. A malformed package gets one without bins, which the monitor reports."""
    try:
        return Reference.from_package(package)
    except Exception as error:  # noqa: BLE001 - a manually sealed package is served anyway
        trace.note(f"{package.folder}: drift cannot be measured; package the model again", error)
        return Reference(digest=package.digest, contract=package.contract, rows=0, inputs={})
