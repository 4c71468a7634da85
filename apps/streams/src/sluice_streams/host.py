"""Runs the workers that `spec.stream` requires, and restarts them when it changes.

`/metrics`, `/status` and `/healthz` share one port.
"""

import faulthandler
import gc
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from prometheus_client import CONTENT_TYPE_PLAIN_0_0_4, Gauge, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from sluice_core.controller.health import Response, build_json_response
from typing_extensions import override

from sluice_streams.deployment import DeploymentWatch
from sluice_streams.settings import Settings
from sluice_streams.worker import (
    SCORER,
    Context,
    Report,
    Worker,
    WorkerStatus,
    describe_stale,
    supervise,
)

POLL_SECONDS = 0.5
STOP_SECONDS = 20.0
"""Shorter than a Pod's grace period. A worker that is cut off loses nothing, as after a kill."""
FROZEN_SECONDS = 60.0
"""How long one pass may take, including the request for the ModelDeployment and `STOP_SECONDS`."""


class Host(Collector):
    """One thread per worker, and the metrics of all of them."""

    def __init__(
        self,
        settings: Settings,
        watch: DeploymentWatch,
        list_workers: Callable[[Context], Mapping[str, Worker]],
    ) -> None:
        self._settings, self._watch, self._list_workers = settings, watch, list_workers
        self._context: Context | None = None
        self._running: dict[WorkerStatus, threading.Thread] = {}

    def run(self, stop: threading.Event) -> None:
        """Follow the ModelDeployment until `stop` is set.

        If a pass never ends, the process logs the stack of each thread and exits, to be restarted.
        librdkafka can deadlock while a client is destroyed, or in a call that holds the GIL.
        """
        while not stop.is_set():
            faulthandler.dump_traceback_later(FROZEN_SECONDS, exit=True)  # needs no GIL
            self.reconcile()
            # An httpx response is a reference cycle of few objects that holds a whole batch.
            gc.collect()
            stop.wait(POLL_SECONDS)
        faulthandler.cancel_dump_traceback_later()
        self.stop_workers()

    def reconcile(self) -> None:
        """Read the ModelDeployment, and start or stop workers to match it."""
        self._watch.refresh()
        stream = self._watch.latest.stream
        if stream == (self._context.stream if self._context else None):
            return
        self.stop_workers()
        if stream is not None:
            self._start_workers(Context(settings=self._settings, stream=stream, watch=self._watch))

    def stop_workers(self) -> None:
        """Stop the workers, and wait for them to finish their batches."""
        if self._context is not None:
            self._context.stop.set()
        deadline = time.monotonic() + STOP_SECONDS
        for thread in self._running.values():
            thread.join(max(deadline - time.monotonic(), 0))
        self._context, self._running = None, {}

    def describe_status(self) -> dict[str, Any]:
        """Return the document that `/status` serves."""
        context = self._context
        families = context.registry.collect() if context else ()
        gauges = {one.name: one.samples[0].value for one in families if one.samples}
        return {
            "epoch": int(gauges.get("sluice_stream_epoch", 0)),
            "candidateWeight": int(gauges.get("sluice_stream_candidate_weight", 0)),
            "workers": [
                {
                    "name": status.name,
                    **self._find_report(status)._asdict(),
                    "lagRecords": status.lag_records,
                    "lagSeconds": round(status.lag_seconds, 3),
                }
                for status in self._running
            ],
        }

    @override
    def collect(self) -> Iterator[Metric]:
        labels = ("deployment", "worker")
        records = GaugeMetricFamily(
            "sluice_stream_lag_records", "Records that wait for a worker", labels=labels
        )
        seconds = GaugeMetricFamily(
            "sluice_stream_lag_seconds", "Age of the oldest waiting record", labels=labels
        )
        states = GaugeMetricFamily(
            "sluice_stream_state",
            "1 for the current state of a worker",
            labels=(*labels, "state", "code", "message"),
        )
        for status in self._running:
            names = (self._settings.stream_deployment, status.name)
            records.add_metric(names, status.lag_records)
            seconds.add_metric(names, status.lag_seconds)
            states.add_metric((*names, *map(str, self._find_report(status))), 1)
        yield from (records, seconds, states)
        if context := self._context:
            yield from context.registry.collect()

    def _find_report(self, status: WorkerStatus) -> Report:
        """Return a worker's state. The scorer waits while the routes are stale, even if idle."""
        is_stopped = status.name == SCORER and self._watch.is_stale
        return describe_stale(self._watch) if is_stopped else status.report

    def _start_workers(self, context: Context) -> None:
        text = "When the workers and their counters started, in seconds since the epoch"
        started = Gauge(
            "sluice_stream_start_time_seconds", text, ["deployment"], registry=context.registry
        )
        started.labels(context.deployment).set_to_current_time()
        running = {}
        for name, worker in self._list_workers(context).items():
            status = WorkerStatus(name)
            running[status] = threading.Thread(
                target=supervise, args=(worker, context, status), name=name, daemon=True
            )
            running[status].start()
        self._context, self._running = context, running


def build_response(host: Host, path: str) -> Response:
    """Return the response for a path. An outage elsewhere does not fail `/healthz`."""
    if path == "/metrics":
        return 200, CONTENT_TYPE_PLAIN_0_0_4, generate_latest(host)
    if path == "/status":
        return build_json_response(200, host.describe_status())
    if path == "/healthz":
        return build_json_response(200, {"ok": True})
    return build_json_response(404, {"error": "not found; use /metrics, /status or /healthz"})
