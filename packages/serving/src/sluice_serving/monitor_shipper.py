"""Exchanges monitoring data between a model server and the ledger.

This uses a separate connection, so its errors do not affect the shipping of predictions.

The queue of summaries has bounded memory during outages of any length.
"""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from math import inf
from typing import NamedTuple
from uuid import uuid4

from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import (
    DocumentKey,
    DocumentKind,
    ReviewRow,
    SummaryRecord,
    name_failure_revision,
    name_shadow_revision,
)
from sluice_ledger.shipper import backoff_seconds
from sluice_ledger.url import find_sqlite_file, open_ledger
from sluice_package.reference import Reference
from sluice_package.review_policy import ReviewPolicy
from sluice_package.summary import Summary

from sluice_serving.feature_logger import FeatureLogger
from sluice_serving.input_recorder import InputRecorder
from sluice_serving.metrics import MonitorMetrics
from sluice_serving.review_sampler import ReviewSampler
from sluice_serving.segment_tagger import SegmentTagger
from sluice_serving.settings import RuntimeSettings
from sluice_serving.text import escape_line

REFERENCE_SECONDS = 300.0
"""How often the reference is stored again, in case the ledger has lost it."""
POLICY_SECONDS = 30.0
LOCAL_POLICY_SECONDS = 1.0
REFUSED_SECONDS = 60.0
"""The retry delay after a persistent error, such as a rejected token."""
logger = logging.getLogger("mlserver.sluice")

MAX_SUMMARIES = 256
"""After a one-day ledger outage, each summary covers about six minutes."""
MERGE_SECONDS = 1.0
"""Queued summaries that together span less than this are merged."""


class OutgoingSummary(NamedTuple):
    """A summary with the ID that the ledger uses to detect duplicates."""

    summary_id: str
    summary: Summary


class SummaryQueue:
    """A FIFO queue that, when full, merges the two neighbours that span the least time.

    The summary returned by `peek` is never merged. The ledger may have stored it although the
    response was lost, so it is resent unchanged with the same ID.
    """

    def __init__(self) -> None:
        self._outgoing: OutgoingSummary | None = None
        self._waiting: list[Summary] = []
        self._lock = threading.Lock()

    def add(self, summary: Summary) -> None:
        """Append a summary. Merging loses no counts."""
        with self._lock:
            waiting = self._waiting
            if waiting and abs(summary.end - waiting[-1].start) < MERGE_SECONDS:
                summary = waiting.pop().merge(summary)
            waiting.append(summary)
            if len(waiting) > MAX_SUMMARIES:
                spans = [abs(later.end - earlier.start) for earlier, later in pairwise(waiting)]
                at = spans.index(min(spans))
                waiting[at : at + 2] = [waiting[at].merge(waiting[at + 1])]

    def peek(self) -> OutgoingSummary | None:
        """Return the oldest summary, which stays the same until it is acknowledged."""
        with self._lock:
            if self._outgoing is None and self._waiting:
                self._outgoing = OutgoingSummary(uuid4().hex, self._waiting.pop(0))
            return self._outgoing

    def acknowledge(self) -> None:
        """Remove the summary that `peek` returned."""
        with self._lock:
            self._outgoing = None

    def clear(self) -> int:
        """Discard all summaries, and return the number of rows that they covered."""
        with self._lock:
            lost = self._waiting + ([self._outgoing.summary] if self._outgoing else [])
            self._outgoing, self._waiting = None, []
        return sum(one.rows + one.refused for one in lost)


@dataclass(slots=True)
class _Task:
    name: str
    run: Callable[[Ledger], None]
    every_seconds: float = 0
    due: float = -inf


class MonitorShipper:
    """Stores the reference, reads the policies, and sends summaries and rows to review."""

    def __init__(
        self,
        settings: RuntimeSettings,
        reference: Reference,
        summaries: SummaryQueue,
        sampler: ReviewSampler,
        tagger: SegmentTagger | None = None,
    ) -> None:
        self._settings = settings
        self._reference = reference
        self._summaries = summaries
        self.mirrored = SummaryQueue()
        """Summaries of mirrored requests, which become a baseline if the model is promoted."""
        self.failures = SummaryQueue()
        self._sampler = sampler
        self._reviews: list[ReviewRow] = []
        self._metrics = MonitorMetrics(settings.deployment, settings.revision)
        self._ledger: Ledger | None = None
        self._failures_in_a_row = 0
        polling = LOCAL_POLICY_SECONDS if find_sqlite_file(settings.ledger) else POLICY_SECONDS
        self._polling = max(polling, 2 * LOCAL_POLICY_SECONDS)
        self._tasks = [
            _Task("store the monitoring baseline", self._put_reference, REFERENCE_SECONDS),
            _Task("read the review policy", self._read_policy, polling),
            _Task("send traffic summaries", self._append_summaries),
            _Task("send rows for review", self._append_reviews),
        ]
        if tagger is not None:
            self._tasks[1:1] = [
                _Task("read the segment policy", tagger.follow_policy, polling),
                _Task("store the segments", tagger.publish_definitions, REFERENCE_SECONDS),
            ]

    def add_feature_log(self, features: FeatureLogger) -> None:
        """Also send served features. Call this before `ship`."""
        self._tasks.insert(
            0, _Task("store the feature views", features.publish_views, REFERENCE_SECONDS)
        )
        self._tasks.append(_Task("send served features", features.send))

    def add_inputs(self, inputs: InputRecorder) -> None:
        """Also send recorded inputs, after everything else. Call this before `ship`."""
        self._tasks.append(_Task("read the recording policy", inputs.follow_policy, self._polling))
        self._tasks.append(_Task("send recorded inputs", inputs.send))

    def ship(self, now: float) -> float:
        """Run the tasks that are due at the monotonic time `now`. Never raises.

        Returns:
            The backoff in seconds if the ledger is unavailable, otherwise 0.
        """
        try:
            for task in self._tasks:
                if now >= task.due:
                    self._run(task, now)
        except StoreError as error:
            self._metrics.errors.inc()
            if not self._failures_in_a_row:
                logger.warning(
                    "Cannot send traffic summaries to the ledger; they stay queued: %s",
                    escape_line(str(error)),
                )
            self._failures_in_a_row += 1
            self.disconnect()
            return backoff_seconds(self._failures_in_a_row, error.retry_after_seconds)
        self._failures_in_a_row = 0
        return 0

    def disconnect(self) -> None:
        """Disconnect and make all tasks due, because the next ledger may be a different one."""
        ledger, self._ledger = self._ledger, None
        for task in self._tasks:
            task.due = -inf
        if ledger is not None:
            with suppress(LedgerError):
                ledger.close()

    def _run(self, task: _Task, now: float) -> None:
        try:
            self._ledger = self._ledger or open_ledger(self._settings.ledger)
            task.run(self._ledger)
        except StoreError:
            raise
        except Exception as error:  # noqa: BLE001 - the other tasks must still run
            self._metrics.errors.inc()
            logger.warning("Could not %s, will retry: %s", task.name, escape_line(str(error)))
            task.due = now + REFUSED_SECONDS
        else:
            task.due = now + task.every_seconds

    def _put_reference(self, ledger: Ledger) -> None:
        key = self._build_key(DocumentKind.REFERENCE)
        ledger.put_document(key, self._reference.model_dump_json())

    def _read_policy(self, ledger: Ledger) -> None:
        document = ledger.get_document(self._build_key(DocumentKind.REVIEW_POLICY))
        policy = None
        try:
            policy = ReviewPolicy.model_validate_json(document.body) if document else None
        finally:  # an unreadable policy disables sampling
            self._sampler.set_policy(policy)
            if policy is None:
                self._reviews = []

    def _append_summaries(self, ledger: Ledger) -> None:
        self._drain(ledger, self._summaries, self._settings.revision)
        self._drain(ledger, self.mirrored, name_shadow_revision(self._settings.revision))
        self._drain(ledger, self.failures, name_failure_revision(self._settings.revision))

    def _drain(self, ledger: Ledger, summaries: SummaryQueue, revision: str) -> None:
        while outgoing := summaries.peek():
            record = SummaryRecord(
                summary_id=outgoing.summary_id,
                deployment=self._settings.deployment,
                revision=revision,
                body=outgoing.summary.model_dump_json(),
            )
            try:
                ledger.append_summaries([record])
            except RefusedError as error:
                self._metrics.dropped.inc(outgoing.summary.rows + outgoing.summary.refused)
                logger.warning("Dropped a traffic summary that the ledger rejected: %s", error)
            summaries.acknowledge()

    def _append_reviews(self, ledger: Ledger) -> None:
        while rows := self._reviews or self._sampler.take():
            self._reviews = rows
            try:
                ledger.append_reviews(rows)
            except RefusedError as error:
                logger.warning("Dropped review rows that the ledger rejected: %s", error)
            self._reviews = []

    def _build_key(self, kind: DocumentKind) -> DocumentKey:
        settings = self._settings
        return DocumentKey(kind=kind, deployment=settings.deployment, name=settings.revision)
