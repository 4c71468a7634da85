"""The leader's threads: workers that reconcile and recorders that write records."""

import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from sluice_core.controller.log import log_fields

from sluice_operator.controller.metrics import Metrics
from sluice_operator.controller.reconciler import Reconciler
from sluice_operator.controller.recorder import RunRecorder
from sluice_operator.controller.state import WriteBuffer
from sluice_operator.controller.workqueue import Key, WorkQueue

RECORDERS = 2
BUG_SECONDS = 5.0
"""The retry delay after an unexpected exception."""
LATE_SECONDS = 0.5
"""The queue wait above which workers count as overloaded, so rollbacks may be delayed."""
YIELD_SECONDS = 1.0
"""The pause before each record while workers are overloaded, to free the API server for them."""
CALM_SECONDS = 5.0
"""The maximum time that a recorder waits for urgent passes to finish before each record."""
GATHER_SECONDS = 4.0
"""How long writes are batched into one record. Steps often follow each other immediately."""
PATIENT_SECONDS = 30.0
"""How long a safe verdict waits to be recorded with the step that it starts.

If the operator is killed before then, the evidence is collected and the verdict reached again.
"""
LAPSE_SECONDS = 0.5
"""The retry delay for a deployment that became due while the lease renewal was late."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Workers:
    """The workers and recorders of one process. They are idle while another replica leads."""

    reconciler: Reconciler
    recorder: RunRecorder
    queue: WorkQueue
    record_queue: WorkQueue
    """Deployments whose buffer has something to write."""
    metrics: Metrics
    is_leading: Callable[[], bool]
    """Returns whether this replica may write now."""
    is_acting: Callable[[], bool]
    """Returns whether this replica still acts as leader. Work waits while a renewal is late."""

    def start(self, workers: int) -> tuple[threading.Thread, ...]:
        """Start and return all threads. Closing both queues stops them."""
        loops = [(self._work, f"worker-{n}") for n in range(workers)]
        loops += [(self._write, f"recorder-{n}") for n in range(RECORDERS)]
        threads = tuple(threading.Thread(target=run, name=name, daemon=True) for run, name in loops)
        for thread in threads:
            thread.start()
        return threads

    def _work(self) -> None:
        while (key := self.queue.take()) is not None:
            try:
                if self.is_leading():
                    self._reconcile(key)
                elif self.is_acting():
                    self.queue.add(key, LAPSE_SECONDS)
            finally:
                self.queue.done(key)

    def _reconcile(self, key: Key) -> None:
        began = time.monotonic()
        wait, result = self._reconcile_safely(key)
        self.metrics.passes.labels(result=result).inc()
        self.metrics.pass_seconds.observe(time.monotonic() - began)
        if wait is not None:
            self.queue.add(key, wait)
        for other in self.reconciler.urgent_keys():
            self.queue.add_first(other)
        state = self.reconciler.state(key)
        if state is not None and not state.buffer.is_blank:
            self.record_queue.add(key, _write_delay(state.buffer))

    def _reconcile_safely(self, key: Key) -> tuple[float | None, str]:
        try:
            return self.reconciler.reconcile(key), "ok"
        except Exception:  # noqa: BLE001 - one deployment must not stop the others
            _log.exception("%s/%s: unexpected error while reconciling", *key, extra=log_fields(key))
            return BUG_SECONDS, "bug"

    def _write(self) -> None:
        while (key := self.record_queue.take()) is not None:
            self.queue.wait_until_calm(CALM_SECONDS)
            if self.queue.oldest_seconds > LATE_SECONDS:
                time.sleep(YIELD_SECONDS)
            try:
                if self.is_leading():
                    self._record(key)
                elif self.is_acting():
                    self.record_queue.add(key, LAPSE_SECONDS)
            finally:
                self.record_queue.done(key)

    def _record(self, key: Key) -> None:
        try:
            wait = self.recorder.write(key)
            result = "ok" if wait is None else "put off"
        except Exception:  # noqa: BLE001 - one failed record must not stop the others
            _log.exception(
                "%s/%s: unexpected error while writing the rollout record",
                *key,
                extra=log_fields(key),
            )
            wait, result = BUG_SECONDS, "bug"
        self.metrics.records.labels(result=result).inc()
        if wait is not None:
            self.record_queue.add(key, wait)


def _write_delay(buffer: WriteBuffer) -> float:
    """Return the seconds until the buffer should be flushed."""
    if buffer.is_urgent:
        return 0.0
    return PATIENT_SECONDS if buffer.can_wait else GATHER_SECONDS
