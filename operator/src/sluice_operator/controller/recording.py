"""Copies `spec.recording` and the label maturity to the ledger, and reports. A pass never waits.

Conditions report sampling, archiving, and served predictions that the ledger will never have.
"""

import logging
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

from sluice_core.api.serving import INPUTS_RECORDED, Recording
from sluice_core.message import Message
from sluice_core.text import format_count, format_message
from sluice_ledger.archive_status import explain_loss
from sluice_ledger.dropped import read_drops
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import ArchiveQuery
from sluice_ledger.recorded_inputs import RecordingPolicy, RecordingStatus
from sluice_ledger.retention import compute_needed_days

from sluice_operator.backend.objects import parse_quantity
from sluice_operator.controller.audit.sender import OpenLedger
from sluice_operator.controller.label_sync import LABELS_ON_TIME, LabelSync
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.rollout.conditions import Condition

REFRESH_SECONDS, LOCAL_REFRESH_SECONDS = 60.0, 3.0
_IDLE_FACTOR = 3
"""How much longer the interval is for a deployment that has nothing to report."""
_MAX_BYTES = 2**62

_log = logging.getLogger(__name__)

PREDICTIONS_ARCHIVED: Final = "PredictionsArchived"
_MAX_WAIT_SECONDS: Final = 3600

PREDICTIONS_RECORDED: Final = "PredictionsRecorded"
_RECENT: Final = timedelta(days=7)


class RecordingSync:
    """Keeps the policies of all deployments up to date, also those that are not monitored."""

    def __init__(
        self,
        open_ledger: OpenLedger | None = None,
        notify: Callable[[Key], None] = lambda _key: None,
        seconds: float = REFRESH_SECONDS,
    ) -> None:
        self._open_ledger, self._notify, self._seconds = open_ledger, notify, seconds
        self._wanted: dict[Key, tuple[Recording | None, timedelta | None]] = {}
        self._labels = LabelSync()
        self._deleted: set[Key] = set()
        self._conditions: dict[Key, tuple[Condition, ...]] = {}
        self._ledgers: dict[str, Ledger] = {}
        self._queue, self._lock = WorkQueue(), threading.Lock()

    def observe(
        self, key: Key, wanted: Recording | None, maturity: timedelta | None = None
    ) -> tuple[Condition, ...]:
        """Note a deployment's settings, and return its last known conditions."""
        if self._open_ledger is None:
            return _report("NoLedger", "the operator has no ledger to record in") if wanted else ()
        with self._lock:
            self._deleted.discard(key)
            if self._wanted.get(key) != (wanted, maturity):
                self._wanted[key] = wanted, maturity
                self._queue.add(key)
            return self._conditions.get(key, ())

    def forget(self, key: Key) -> None:
        """Stop the recording of a deleted deployment."""
        with self._lock:
            if key in self._wanted:
                self._wanted[key] = None, None
                self._deleted.add(key)
                self._queue.add(key)

    def forget_all(self) -> None:
        """Stop writing on a change of leader."""
        with self._lock:
            self._wanted, self._deleted, self._conditions = {}, set(), {}

    @contextmanager
    def run(self) -> Generator[None]:
        """Work in the background for the duration of the block."""
        threading.Thread(target=self._work, name="recording", daemon=True).start()
        try:
            yield
        finally:
            self._queue.close()

    def _work(self) -> None:
        while (key := self._queue.take()) is not None:
            self._serve(key)
            self._queue.done(key)
        for ledger in self._ledgers.values():
            ledger.close()

    def _serve(self, key: Key) -> None:
        with self._lock:
            if key not in self._wanted:
                return
            (wanted, maturity), before = self._wanted[key], self._conditions.get(key, ())
        others = tuple(one for one in before if one.type != INPUTS_RECORDED)
        try:
            conditions, has_failed = describe_recording(self._apply(key, wanted), maturity), False
        except Exception as error:  # noqa: BLE001 - the thread must keep running
            _log.debug("%s: cannot apply spec.recording", key, exc_info=True)
            if ledger := self._ledgers.pop(key[0], None):
                ledger.close()
            problem = _report("LedgerUnavailable", f"cannot apply spec.recording: {error}")
            conditions, has_failed = problem if wanted or before != others else (), True
        else:
            others = tuple(self._check_others(key, maturity, others))
        conditions += others
        with self._lock:
            self._conditions[key] = conditions
            if key in self._deleted and not (wanted or has_failed):
                self._deleted.remove(key)
                del self._wanted[key], self._conditions[key]
                return
        self._queue.add(key, self._seconds * (1 if conditions or has_failed else _IDLE_FACTOR))
        if conditions != before:
            self._notify(key)

    def _check_others(
        self, key: Key, maturity: timedelta | None, before: Iterable[Condition]
    ) -> Iterator[Condition]:
        """Yield the conditions of labels, drops and the archive. A failed check keeps the last."""
        ledger = self._ledgers[key[0]]
        for kind, check in (
            (LABELS_ON_TIME, partial(self._labels.sync, ledger, key, maturity)),
            (PREDICTIONS_RECORDED, partial(_describe_drops, ledger, key[1], datetime.now(UTC))),
            (PREDICTIONS_ARCHIVED, partial(describe_archive, ledger, key[1])),
        ):
            try:
                yield from check()
            except Exception:  # noqa: BLE001 - one failed check must not stop the others
                _log.debug("%s: cannot check %s", key, kind, exc_info=True)
                yield from (one for one in before if one.type == kind)

    def _apply(self, key: Key, wanted: Recording | None) -> RecordingStatus:
        assert self._open_ledger is not None
        namespace, name = key
        if namespace not in self._ledgers:
            self._ledgers[namespace] = self._open_ledger(namespace)
        ledger, policy = self._ledgers[namespace], _to_policy(wanted) if wanted else None
        status = ledger.read_recording(name)
        if status.policy == policy and not status.rows:
            return status
        ledger.set_recording(name, policy)  # also deletes expired rows
        return ledger.read_recording(name)


def describe_recording(
    status: RecordingStatus, maturity: timedelta | None = None
) -> tuple[Condition, ...]:
    """Return the condition, unless recording is off and no rows remain."""
    stored, labels = "no rows are stored", 0 if status.withheld else status.labelled
    if status.oldest is not None:
        since = _format_time(status.oldest)
        stored = f"{format_count(status.rows, 'row')} since {since}, {status.labelled:,} labelled"
    if (policy := status.policy) is None:
        return (
            _report("Stopped", f"stopped; kept until they expire: {stored}", labels)
            if status.rows
            else ()
        )
    parts = [f"{stored} ({status.bytes / policy.max_bytes:.0%} of maxSize)"]
    if policy.sample_rate < 1:
        parts.append(f"{policy.sample_rate * 100:g}% of the rows are sampled")
    if status.evicted:
        parts.append(_describe_eviction(status))
    if status.dropped:
        cause = status.problem and f", most recently because {status.problem}"
        parts.append(f"{format_count(status.dropped, 'row')} dropped{cause}")
    if status.withheld:
        parts.append(f"personal columns are withheld: {', '.join(status.withheld)}")
    reason = "RowsDropped" if status.problem else "Recording"
    if maturity and policy.retention_seconds <= maturity.total_seconds():
        reason = "ExpiresBeforeLabels"
        parts.append(
            "rows expire before their labels are mature, so set spec.recording.retention to"
            f" {compute_needed_days(maturity)}d"
        )
    return _report(reason, "; ".join(parts), labels)


def _describe_eviction(status: RecordingStatus) -> str:
    if status.thinned_until is None:
        return f"maxSize has deleted {format_count(status.evicted, 'row')} early"
    return (
        f"maxSize keeps about 1 in {1 / status.thinned_rate:,.0f} of the rows from before"
        f" {_format_time(status.thinned_until)}"
    )


def _format_time(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M} UTC"


def count_recorded_labels(conditions: Iterable[Condition]) -> int:
    """Return how many labelled rows a backtest could read."""
    messages = (one.message for one in conditions if one.type == INPUTS_RECORDED)
    return sum(one.params["labels"] for one in messages if isinstance(one, Message))


def _to_policy(wanted: Recording) -> RecordingPolicy:
    size = parse_quantity(wanted.max_size or Recording().max_size)
    return RecordingPolicy(
        sample_rate=wanted.sample_rate,
        max_bytes=min(int(size), _MAX_BYTES),
        retention_seconds=wanted.retention.total_seconds(),
    )


def _report(reason: str, message: str, labels: int = 0) -> tuple[Condition, ...]:
    text, is_true = Message(reason, format_message(message), labels=labels), reason == "Recording"
    return (Condition(type=INPUTS_RECORDED, status=is_true, reason=reason, message=text),)


def describe_archive(ledger: Ledger, deployment: str) -> tuple[Condition, ...]:
    """Return the condition, if the ledger has an archive."""
    found = ledger.query(ArchiveQuery(deployment=deployment))
    if not (found.location or found.problem):
        return ()
    problem = found.problem
    if not problem and found.waited_seconds > _MAX_WAIT_SECONDS:
        problem = "the archive is over an hour behind; see the ledger's log"
    parts = [
        f"the archive is incomplete: {problem}"
        if problem
        else f"all predictions are archived in {found.location}"
    ]
    if found.sample_rate < 1:
        parts.append(
            f"counts of predictions, pairs and labels refer to a {100 * found.sample_rate:g}%"
            f" sample ({found.sampled:,} of {found.archived + found.waiting:,} predictions)"
        )
    if found.lost:
        parts.append(explain_loss(found.lost))
    reason, text = (
        "ArchiveUnavailable" if problem else "Archiving",
        format_message("; ".join(parts)),
    )
    return (Condition(type=PREDICTIONS_ARCHIVED, status=not problem, reason=reason, message=text),)


def _describe_drops(ledger: Ledger, deployment: str, now: datetime) -> tuple[Condition, ...]:
    """Return the condition, if a model server has ever dropped a prediction."""
    found = read_drops(ledger, deployment)
    if not found.rows:
        return ()
    last = datetime.fromtimestamp(found.at, UTC)
    text = (
        f"model servers have dropped {format_count(found.rows, 'prediction')} in total, most"
        f" recently at {last:%Y-%m-%d %H:%M} UTC"
    )
    if is_recent := now - last < _RECENT:
        text += (
            "; gates, the monitor and the archive lack them; check the free space for the spool,"
            " and the model server's log"
        )
    reason = "PredictionsDropped" if is_recent else "Recording"
    return (
        Condition(type=PREDICTIONS_RECORDED, status=not is_recent, reason=reason, message=text),
    )
