"""Delivers notifications in the background, with one thread for each receiver.

A reconcile pass only exchanges values in memory with the notifier. No lock is held during a
request, so a receiver that hangs delays neither a rollout nor another receiver.
"""

import logging
import threading
import time
from collections import Counter as Tally
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus

from prometheus_client import Counter, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector
from sluice_base.backoff import compute_backoff
from sluice_core.api.status import NotificationStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.controller.log import log_fields
from sluice_core.errors import SpecError
from typing_extensions import override

from sluice_operator.controller.state import jitter
from sluice_operator.controller.workqueue import Key, WorkQueue
from sluice_operator.notifications.outbox import Outbox, build_outbox, select_audience
from sluice_operator.notifications.receivers import Receiver, ReceiversFile
from sluice_operator.notifications.send import TIMEOUT_SECONDS, SendResult, send

RELOAD_SECONDS = 1.0
"""The interval between reads of the receivers file."""
FIRST_RETRY_SECONDS, LONGEST_RETRY_SECONDS = 5.0, 300.0
_ABOUT_BODY = frozenset(
    {HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE, HTTPStatus.UNPROCESSABLE_ENTITY}
)
"""Statuses that may concern only one notification, which must not hold back later ones."""

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Progress:
    """The deliveries of one deployment."""

    outbox: Outbox = field(default_factory=Outbox)
    delivered: set[tuple[str, str]] = field(default_factory=set)
    """The notification ID and receiver of each delivery."""
    errors: dict[str, str] = field(default_factory=dict)
    failures: Tally[str] = field(default_factory=Tally)
    """The number of consecutive failed rounds, by receiver."""

    def mark_delivered(self, entry: NotificationStatus) -> NotificationStatus:
        """Return the entry with all receivers that have accepted it."""
        names = {name for sent, name in self.delivered if sent == entry.id}
        return entry.model_copy(
            update={"delivered_to": tuple(sorted(names.union(entry.delivered_to)))}
        )

    def list_pending(self) -> list[tuple[NotificationStatus, str]]:
        """Return each undelivered notification with its receiver, oldest first."""
        entries, audience = map(self.mark_delivered, self.outbox.entries), self.outbox.audience
        return [(entry, name) for entry in entries for name in audience.find_pending(entry)]


@dataclass(slots=True, kw_only=True)
class _Lane:
    """The deployments that have notifications for one receiver."""

    queue: WorkQueue
    not_before: float = 0.0
    """When the receiver's `Retry-After` ends."""
    gone: SendResult | None = None
    """The response 410 Gone, which disables the receiver."""


class Notifier(Collector):
    """Tracks and sends the notifications of all deployments, and exports their metrics."""

    def __init__(
        self,
        file: ReceiversFile | None = None,
        clock: Callable[[], float] = time.monotonic,
        timeout_seconds: float = TIMEOUT_SECONDS,
    ) -> None:
        self.notify: Callable[[Key], None] = lambda _key: None
        """Requests a pass of a deployment whose deliveries have changed."""
        self.explain: Callable[[Key, NotificationStatus], NotificationStatus] = lambda _, one: one
        """Adds the explanation to a notification just before it is sent."""
        self._file, self._clock, self._timeout_seconds = file, clock, timeout_seconds
        self._lock = threading.Lock()
        self._text: str | None = None
        self._receivers: dict[str, Receiver] = {}
        self._file_error = ""
        self._progress: dict[Key, _Progress] = {}
        self._lanes: dict[str, _Lane] = {}
        self._results = Counter(
            "sluice_notifications",
            "Notifications by receiver and result: delivered, failed (each try) or dropped.",
            ["receiver", "result"],
            registry=None,
        )
        self.reload()

    def prepare(
        self, key: Key, spec: Spec, entries: Sequence[NotificationStatus], now: datetime
    ) -> Outbox:
        """Return the outbox to store. Nothing in it is sent before `commit`."""
        listed = spec.notifications.receivers if spec.notifications else ()
        with self._lock:
            progress = self._progress.setdefault(key, _Progress())
            audience = select_audience(self._receivers, key[0], listed, self._file_error)
            marked = [progress.mark_delivered(entry) for entry in entries]
            return build_outbox(audience, marked, dict(progress.errors), now)

    def commit(self, key: Key, outbox: Outbox) -> None:
        """Start sending the notifications of a decision that has been stored."""
        with self._lock:
            progress = self._progress.setdefault(key, _Progress())
            before = {(entry.id, name) for entry, name in progress.list_pending()}
            progress.outbox = outbox
            ids = {entry.id for entry in outbox.entries}
            progress.delivered = {one for one in progress.delivered if one[0] in ids}
            pending = progress.list_pending()
            for name in progress.failures.keys() - {name for _, name in pending}:
                del progress.failures[name]
                progress.errors.pop(name, None)
            for entry, name in pending:
                if (entry.id, name) not in before and name in self._lanes:
                    self._lanes[name].queue.add(key)
        for entry in outbox.dropped:
            self._count_dropped(outbox.audience.find_pending(entry))

    def forget(self, key: Key) -> None:
        """Drop the undelivered notifications of a deployment that was deleted."""
        with self._lock:
            pending = self._progress.pop(key, _Progress()).list_pending()
        if names := [name for _, name in pending]:
            self._count_dropped(names)
            _log.warning(
                "%s/%s: the deployment was deleted, so its notifications to %s were dropped",
                *(*key, ", ".join(sorted(set(names)))),
                extra=log_fields(key),
            )

    def forget_all(self) -> None:
        """Stop sending on a change of leader. The leader continues from the stored statuses."""
        with self._lock:
            self._progress.clear()

    def _count_dropped(self, names: Sequence[str]) -> None:
        for name in names:  # names from a spec must not create series
            self._results.labels(name if name in self._receivers else "", "dropped").inc()

    def reload(self) -> None:
        """Read the receivers file. While it is invalid, the last valid receivers stay in use."""
        if self._file is None:
            return
        try:
            text = self._file.read()
            if text == self._text and not self._file_error:
                return
            if self._text and not text:  # an editor may be saving it, so wait for the next read
                self._text = None
                return
            receivers, error = self._file.parse(text), ""
            self._text = text
        except SpecError as invalid:
            receivers, error = self._receivers, str(invalid)
            if error == self._file_error:
                return
            _log.error("Cannot load the notification receivers: %s", error)
        self._replace_receivers(receivers, error)

    def _replace_receivers(self, receivers: dict[str, Receiver], error: str) -> None:
        """Use these receivers, and retry all deliveries now."""
        with self._lock:
            self._receivers, self._file_error = receivers, error
            for name in receivers:
                lane = self._lanes.setdefault(name, _Lane(queue=WorkQueue(self._clock)))
                lane.gone, lane.not_before = None, 0.0
                for result in ("delivered", "failed", "dropped"):
                    self._results.labels(name, result)
            for key, progress in self._progress.items():
                for name in {name for _, name in progress.list_pending()} & receivers.keys():
                    self._lanes[name].queue.add(key)
            keys = tuple(self._progress)
        for key in keys:
            self.notify(key)

    @contextmanager
    def run(self, may_send: Callable[[], bool] = lambda: True) -> Generator[None]:
        """Send notifications and follow the receivers file for the duration of the block."""
        stop = threading.Event()
        if self._file is not None:
            threading.Thread(
                target=self._follow_file, args=(stop, may_send), name="receivers", daemon=True
            ).start()
        try:
            yield
        finally:
            stop.set()

    def run_once(self) -> None:
        """Read the receivers file and send all that is due, in the calling thread."""
        self.reload()
        for name, lane in tuple(self._lanes.items()):
            while (key := lane.queue.take(0)) is not None:
                self._serve(name, key, lambda: True)

    def _follow_file(self, stop: threading.Event, may_send: Callable[[], bool]) -> None:
        started: set[str] = set()
        while not stop.is_set():
            self.reload()
            for name in self._lanes.keys() - started:
                started.add(name)
                threading.Thread(
                    target=self._work, args=(name, may_send), name=f"notify-{name}", daemon=True
                ).start()
            stop.wait(RELOAD_SECONDS)
        for lane in self._lanes.values():
            lane.queue.close()

    def _work(self, name: str, may_send: Callable[[], bool]) -> None:
        while (key := self._lanes[name].queue.take()) is not None:
            self._serve(name, key, may_send)

    def _serve(self, name: str, key: Key, may_send: Callable[[], bool]) -> None:
        lane = self._lanes[name]
        try:
            wait = self._deliver(name, key, may_send)
        except Exception:  # noqa: BLE001 - the receiver's thread must keep running
            _log.exception("%s/%s: unexpected error while notifying %s", *key, name)
            wait = LONGEST_RETRY_SECONDS
        if wait is not None:
            lane.queue.add(key, wait)
        lane.queue.done(key)

    def _deliver(self, name: str, key: Key, may_send: Callable[[], bool]) -> float | None:
        """Send a deployment's notifications in order. Return the seconds until a retry, if any."""
        lane = self._lanes[name]
        with self._lock:
            progress, receiver = self._progress.get(key, _Progress()), self._receivers.get(name)
            entries = [entry for entry, pending in progress.list_pending() if pending == name]
            is_current = receiver in progress.outbox.audience.receivers
        if receiver is None or not entries:
            return None
        if (wait := lane.not_before - self._clock()) > 0:
            return wait
        error = ""
        for entry in entries:
            if not (is_current and may_send()):  # the next pass checks a changed receiver
                return RELOAD_SECONDS
            result = lane.gone or self._send(receiver, key, entry)
            error = error or result.error
            if not result.error:
                with self._lock:
                    progress.delivered.add((entry.id, name))
            elif result.status not in _ABOUT_BODY:
                break
        return self._finish_round(name, key, progress, error)

    def _send(self, receiver: Receiver, key: Key, entry: NotificationStatus) -> SendResult:
        assert self._file is not None
        entry = self.explain(key, entry)
        result = send(receiver, self._file.path.parent, key, entry, self._timeout_seconds)
        self._results.labels(receiver.name, "failed" if result.error else "delivered").inc()
        with self._lock:
            if self._receivers.get(receiver.name) is receiver:
                lane = self._lanes[receiver.name]
                lane.not_before = self._clock() + result.retry_after_seconds
                lane.gone = result if result.status == HTTPStatus.GONE else None
        return result

    def _finish_round(self, name: str, key: Key, progress: _Progress, error: str) -> float | None:
        with self._lock:
            before = progress.errors.get(name, "")
            progress.errors[name] = error
            failures = progress.failures[name] = progress.failures[name] + 1 if error else 0
            if not error:
                del progress.errors[name]
        if error and error != before:
            _log.warning(
                "%s/%s: cannot notify %s, will retry: %s", *key, name, error, extra=log_fields(key)
            )
        self.notify(key)
        if not error:
            return None
        wait = compute_backoff(failures, first=FIRST_RETRY_SECONDS, longest=LONGEST_RETRY_SECONDS)
        return wait * jitter(f"{key}{failures}")

    @override
    def collect(self) -> Iterator[Metric]:
        gauge = GaugeMetricFamily(
            "sluice_notifications_pending",
            "Notifications that a receiver has not accepted yet.",
            labels=("receiver",),
        )
        with self._lock:
            pending = Tally(
                name for one in self._progress.values() for _, name in one.list_pending()
            )
            for name in self._receivers:
                gauge.add_metric((name,), pending[name])
        yield gauge
        yield from self._results.collect()
