"""Logs the predictions of models that an application serves itself."""

import atexit
import logging
import math
import os
import signal
import sys
import threading
import time
import weakref
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final, NamedTuple, Self

import httpx

from sluice_client.connections import Connections
from sluice_client.endpoints import Server, Token, format_id
from sluice_client.errors import InvalidInputError
from sluice_client.log_records import OMITTED, count_rows, encode_records
from sluice_client.predictor import parse_url, read_ledger_token
from sluice_client.retries import (
    Request,
    build_unexpected,
    describe_failure,
    raise_for_status,
    read_document,
)

MAX_BYTES: Final = 32 << 20
RECORD_OVERHEAD_BYTES: Final = 160
"""The memory that a buffered record takes in addition to its JSON."""
BATCH_ROWS, BATCH_BYTES = 2000, 512 << 10
MAX_VERSIONS: Final = 256
SEND_SECONDS, MAX_RETRY_SECONDS, TIMEOUT_SECONDS, EXIT_SECONDS = 0.5, 8.0, 30.0, 5.0
WARNING_SECONDS: Final = 60.0
"""The shortest interval between two warnings of one kind."""
_POLL_SECONDS: Final = 0.02
_FINAL_STATUSES: Final = frozenset({HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE})
_EXPOSED: Final = (
    "This worker loses its unsent logs if its pool terminates it; call flush() at the end of each"
    " task, or close() and join() the pool"
)

_log = logging.getLogger("sluice_client")

_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True, kw_only=True)
class LogStats:
    """What has happened to the rows that this process has logged."""

    sent: int = 0
    """Accepted by the ledger, including duplicates and failures."""
    pending: int = 0
    dropped: int = 0
    """Lost, because they were invalid, contradicted an earlier log, or the buffer was full."""
    failed: int = 0
    """The sent rows without a valid prediction, which count against their version."""


class _Record(NamedTuple):
    at: float
    rows: int
    text: str


@dataclass(slots=True)
class _Queue:
    """The records of one version, which the ledger accepts or refuses as a whole."""

    records: deque[_Record] = field(default_factory=deque)
    batch: list[_Record] = field(default_factory=list)
    """The records that are being sent, or wait for a retry."""
    size: int = 0
    delay: float = 0.0
    due: float = 0.0


class PredictionLogger:
    """Sends predictions to Sluice in the background, for deployments in log-only mode.

    Create one logger and reuse it. Threads, asyncio tasks and forked processes can share it.
    Problems are reported as warnings of the Python logger `sluice_client`. Call `flush` before
    `os._exit`, because it skips the exit handler that sends the remaining logs.

    Args:
        url: The URL of `sluice up`, or of a cluster's ledger with `?namespace=NAME`. Defaults to
            `SLUICE_LEDGER_URL`, or `http://127.0.0.1:9000`.
        token: The ledger's token, or a function that returns it. Defaults to the file in
            `SLUICE_LEDGER_TOKEN_FILE`, or `SLUICE_LEDGER_TOKEN`.
        max_bytes: The memory for unsent logs. Beyond it, the oldest ones are dropped.
        http_client: An `httpx.Client` with your own TLS or proxy settings. You must close it.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        token: Token | None = None,
        max_bytes: int = MAX_BYTES,
        http_client: httpx.Client | None = None,
    ) -> None:
        if max_bytes <= 0:
            raise InvalidInputError("`max_bytes` must be positive", code="InvalidValue")
        self._server = Server(
            url=parse_url(url or os.environ.get("SLUICE_LEDGER_URL") or "127.0.0.1:9000", "url"),
            token=read_ledger_token if token is None else token,
            timeout=TIMEOUT_SECONDS,
            retries=0,
        )
        self._pools = Connections(httpx.Client, self._server.url, http_client)
        self._max_bytes = max_bytes
        self._reset()
        _LOGGERS.add(self)

    def _reset(self) -> None:
        """Start empty. After a fork, the parent sends what was buffered."""
        self._changed, self._wake = threading.Condition(), threading.Event()
        self._queues: dict[tuple[str, str], _Queue] = {}
        self._counts, self._warned = Counter[str](), dict[str, float]()
        self._size = self._flushing = self._reported = 0
        self._is_sending = self._has_finalizer = self._has_given_up = False

    def log(
        self,
        name: str,
        *,
        version: str | int,
        request_id: Any,
        prediction: Any = OMITTED,
        score: Any = None,
        mirrored: Any = False,
        user: Any = None,
        context: Mapping[str, Any] | None = None,
    ) -> None:
        """Buffer predictions. This never waits for the network, and never raises for bad values.

        Args:
            name: The name of the deployment.
            version: The version that made the prediction, as in the manifest.
            request_id: The ID that both versions and the label share, or an array with one per row.
            prediction: A class or a number, or an array with one per row. The values of a forecast
                are consecutive rows. None reports a failure. By default, it is the most probable
                class according to `score`.
            score: For each row, the probabilities of all classes. One number is the probability of
                the positive class or, with more than two classes, of the predicted one. Without
                `prediction`, pass the probabilities of one row as `[[0.1, 0.9]]`.
            mirrored: Whether the prediction was discarded instead of being used, or an array that
                matches an array of request IDs.
            user: The ID of the end user, or an array that matches an array of request IDs.
            context: The caller and a few inputs, such as `{"caller": "web", "country": "DE"}`. A
                split gets no verdict if its versions differ in them. Values can be arrays too.
        """
        try:
            key, now = (format_id(name, "name"), format_id(version, "version")), time.monotonic()
            encoded = encode_records(request_id, prediction, score, user, mirrored, context)
            self._add(key, [_Record(now, rows, text) for rows, text in encoded])
            if _EXITING.is_set():  # no later flush would follow
                self.close(0 if self._has_given_up else EXIT_SECONDS)
        except Exception as error:  # noqa: BLE001 - logging must not fail the application's request
            with self._changed:
                self._counts["dropped"] += count_rows(
                    score if prediction is OMITTED else prediction
                )
            self._warn("invalid", f"{name}: dropped a log: {error}")

    @property
    def stats(self) -> LogStats:
        """The counts of rows since this process began."""
        with self._changed:
            return LogStats(**self._counts)

    def flush(self, timeout: float = TIMEOUT_SECONDS) -> LogStats:
        """Wait until no log is pending, for at most `timeout` seconds, and return the counts."""
        deadline = time.monotonic() + timeout
        with self._changed:
            self._flushing += 1
            lacks_thread = bool(self._counts["pending"]) and not self._is_sending
            self._is_sending |= lacks_thread
        try:
            while lacks_thread and time.monotonic() < deadline and self._send_due(math.inf):
                pass
            with self._changed:
                self._wake.set()
                left = 0 if lacks_thread else timeout
                self._changed.wait_for(lambda: not self._counts["pending"], left)
        finally:
            with self._changed:
                self._flushing -= 1
                self._is_sending &= not lacks_thread
        return self.stats

    def close(self, timeout: float = EXIT_SECONDS) -> None:
        """Send all logs, and report any that were dropped. This also happens at a normal exit.

        The remaining logs are dropped once `timeout` seconds pass without progress.
        """
        before = self.stats.pending
        while 0 < (pending := self.flush(timeout).pending) < before:
            before = pending
        with self._changed:
            self._counts["dropped"] += (left := self._counts.pop("pending", 0))
            self._queues, self._size = {}, 0
            self._has_given_up |= bool(left)
            reported, self._reported = self._reported, self._counts["dropped"]
        if self._reported > reported:
            text = "Dropped %d logged rows in all, of which %d could not be sent in time"
            _log.warning(text, self._reported, left)
        for http in self._pools.release():
            http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _add(self, key: tuple[str, str], records: list[_Record]) -> None:
        with self._changed:
            if not self._is_sending:
                self._start()
            if (queue := self._queues.get(key)) is None:
                if len(self._queues) >= MAX_VERSIONS:
                    raise ValueError(f"{MAX_VERSIONS} other versions have unsent logs")
                queue = self._queues[key] = _Queue()
            queue.records.extend(records)
            self._account(queue, records, 1)
            is_full = self._size > self._max_bytes
            while self._size > self._max_bytes:
                waiting = (one for one in self._queues.values() if one.records)
                largest = max(waiting, key=lambda one: one.size)
                self._account(largest, [oldest := largest.records.popleft()], -1)
                self._counts["dropped"] += oldest.rows
        if is_full:
            self._warn(
                "full", "The buffer is full; call flush() between batches, or raise max_bytes"
            )

    def _account(self, queue: _Queue, records: list[_Record], sign: int) -> None:
        for one in records:
            size = sign * (len(one.text) + RECORD_OVERHEAD_BYTES)
            queue.size, self._size = queue.size + size, self._size + size
            self._counts["pending"] += sign * one.rows

    def _start(self) -> None:
        with suppress(RuntimeError):  # at exit, Python 3.12 starts no thread, so `flush` sends
            threading.Thread(target=self._run, name="sluice-log", daemon=True).start()
            self._is_sending = True
        if not self._has_finalizer and (module := sys.modules.get("multiprocessing.util")):
            module.Finalize(None, _close_all, exitpriority=0)  # its workers skip `atexit`
            _call_after_finalizers(self._wait_for_thread)
            self._has_finalizer = True
        _call_on_termination(_close_all)
        if "exposed" not in self._warned and _is_exposed_to_termination():
            self._warn("exposed", _EXPOSED)

    def _wait_for_thread(self) -> None:
        """Let the thread send what an interrupted `close` has left, which may still hold a lock."""
        fewest, deadline = math.inf, 0.0
        while pending := self._counts["pending"]:
            if pending < fewest:
                fewest, deadline = pending, time.monotonic() + EXIT_SECONDS
            elif time.monotonic() > deadline:
                _log.warning("The worker is exiting with %d unsent logged rows", pending)
                return
            time.sleep(_POLL_SECONDS)

    def _run(self) -> None:
        """Send until a whole interval passes without logs. Versions take turns."""
        has_backlog = False
        while True:
            self._wake.wait(0 if has_backlog else SEND_SECONDS)
            self._wake.clear()
            with self._changed:
                self._queues = {key: one for key, one in self._queues.items() if one.size}
                if not self._queues:
                    self._is_sending = False
                    return
                now = math.inf if self._flushing and not has_backlog else time.monotonic()
            has_backlog = self._send_due(now)

    def _send_due(self, now: float) -> bool:
        """Send a batch of each version that is due, and return whether more can follow at once."""
        with self._changed:
            due = [(key, one) for key, one in self._queues.items() if one.size and one.due <= now]
            are_full = [_fill_batch(queue) for _, queue in due]
        are_sent = [self._send(key, queue) for key, queue in due]
        return any(map(all, zip(are_full, are_sent, strict=True)))

    def _send(self, key: tuple[str, str], queue: _Queue) -> bool:
        now, subject = time.monotonic(), f"{key[0]}, version {key[1]}"
        records = ",".join(f'{one.text[:-1]},"age":{now - one.at:.3f}}}' for one in queue.batch)
        try:
            found = self._post(key, f'{{"records":[{records}]}}'.encode())
            sent = sum(found.get(one, 0) for one in ("new", "known", "erased"))
            problems = list(_list_problems(found))
        except Exception as error:  # noqa: BLE001 - the thread must outlast any failure
            queue.delay = min(max(2 * queue.delay, SEND_SECONDS), MAX_RETRY_SECONDS)
            queue.due = time.monotonic() + queue.delay
            self._warn("retry", f"{subject}: keeping the logs for a retry: {error}")
            return False
        with self._changed:
            if self._queues.get(key) is queue:  # otherwise, `close` has dropped it
                lost = sum(one.rows for one in queue.batch) - sent
                self._counts.update(sent=sent, dropped=lost, failed=found.get("failed", 0))
                self._account(queue, queue.batch, -1)
                queue.batch, queue.delay, queue.due = [], 0.0, 0.0
            for kind, problem in problems:
                self._warn(kind, f"{subject}: {problem}")
            self._changed.notify_all()
        return True

    def _post(self, key: tuple[str, str], body: bytes) -> dict[str, Any]:
        """Return the ledger's final response. An exception causes a retry."""
        server = self._server
        request = Request(
            url=server.join("/v1/logs").copy_merge_params(
                {"deployment": key[0], "version": key[1]}
            ),
            headers=server.build_headers(),
            body=body,
            deadline=time.monotonic() + server.timeout,
        )
        try:
            response = self._pools.send(request)
        except httpx.RequestError as error:
            raise describe_failure(request, error) from error
        found = read_document(response)
        if response.status_code in _FINAL_STATUSES:
            return {"refused": [{"reason": found.get("error", response.reason_phrase)}]}
        if "new" not in found:
            raise_for_status(request, response)
            raise build_unexpected(request, "ledger")
        return found

    def _warn(self, kind: str, text: str) -> None:
        if (now := time.monotonic()) >= self._warned.get(kind, now):
            self._warned[kind] = now + WARNING_SECONDS
            _log.warning("%s (rows dropped so far: %d)", text, self._counts["dropped"])


def _fill_batch(queue: _Queue) -> bool:
    """Add the oldest records to the batch, and return whether others remain."""
    rows, size = sum(one.rows for one in queue.batch), sum(len(one.text) for one in queue.batch)
    while queue.records:
        rows, size = rows + queue.records[0].rows, size + len(queue.records[0].text)
        if queue.batch and (rows > BATCH_ROWS or size > BATCH_BYTES):
            return True
        queue.batch.append(queue.records.popleft())
    return False


def _list_problems(found: dict[str, Any]) -> Iterator[tuple[str, str]]:
    for one in found["refused"]:
        yield one.get("code", ""), one["reason"]
    for one in found.get("contradictions", ())[:1]:
        yield "conflict", f"request_id {one['request_id']!r} already has another prediction"
    if late := found.get("late"):
        yield "late", f"{late} rows arrived too late for the Canary's gates, and are only monitored"


_LOGGERS: Final = weakref.WeakSet[PredictionLogger]()
_EXITING: Final = threading.Event()


@atexit.register
def _close_all() -> None:
    _EXITING.set()
    for logger in list(_LOGGERS):
        logger.close()


def _reset_all() -> None:
    _EXITING.clear()
    for logger in _LOGGERS:
        logger._reset()  # noqa: SLF001 - a part of the class


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)


def _call_on_termination(finish: Callable[[], None]) -> None:
    """Call `finish` before SIGTERM ends a worker, unless the application handles signals itself.

    The work runs in a thread that the interpreter's wakeup pipe alerts. A handler alone would not
    run if the signal arrived just before a blocking call, and the pool would wait forever.
    """
    module = sys.modules.get("multiprocessing")
    if (
        os.name == "posix"
        and module
        and module.parent_process()
        and threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    ):
        _install(finish)


def _is_exposed_to_termination() -> bool:
    """Return whether this is a worker that its pool or parent ends without running any code."""
    module = sys.modules.get("multiprocessing")
    is_daemon = module is not None and module.current_process().daemon
    return bool(is_daemon and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)


def _call_after_finalizers(finish: Callable[[], None]) -> None:
    """Call `finish` last in a worker, as the application's SIGTERM handler can abort finalizers.

    This is only a second chance, so it does nothing if Python changes the private hook. The public
    alternative, a thread that waits for the main one, would block code that joins all threads.
    """
    module = sys.modules.get("multiprocessing")
    if module and module.parent_process():
        with suppress(AttributeError, TypeError, RuntimeError):  # the last if it has already run
            threading._register_atexit(finish)  # type: ignore[attr-defined]  # noqa: SLF001


def _install(finish: Callable[[], None]) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    if (other := signal.set_wakeup_fd(writer)) != -1:
        signal.set_wakeup_fd(other)

    def pause(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        os.write(writer, bytes([signal.SIGTERM]))  # an event loop may have taken the wakeup pipe
        time.sleep(_PAUSE_SECONDS)  # not forever, as this thread may hold a lock that is needed

    def watch() -> None:
        while received := os.read(reader, 64):
            is_ours = signal.getsignal(signal.SIGTERM) in {pause, signal.SIG_DFL}
            if signal.SIGTERM in received and is_ours:
                with suppress(Exception):
                    finish()
                os.kill(os.getpid(), signal.SIGTERM)
                os._exit(128 + signal.SIGTERM)  # reached only if `pause` has not run

    def restore() -> None:
        if signal.getsignal(signal.SIGTERM) is pause:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)

    threading.Thread(target=watch, name="sluice-exit", daemon=True).start()
    signal.signal(signal.SIGTERM, pause)
    os.register_at_fork(after_in_child=restore)
