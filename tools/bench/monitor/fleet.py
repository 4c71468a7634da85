"""Measure the cost of monitoring 1,000 deployments of 30 columns on a real API server and ledger.

The monitor's clock jumps from one pass to the next. Each deployment starts with a full checkpoint.
It is monitored for an hour without rows, and then for 15 minutes at 600 rows per minute, during
which one in a hundred drifts. CPU time covers the passes, and memory covers this whole process.
There are no labels, business metrics, retraining runs or Prometheus queries.
"""

import resource
import sys
import time
from collections import Counter
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np
from prometheus_client.parser import text_string_to_metric_families
from results import ROOT, Row, build_parser, publish
from rich.progress import track
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.monitoring import DocumentKey, DocumentKind, SummaryRecord
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.deployment import Deployment
from sluice_monitor.tracker import Tracker, build_state_key
from sluice_package.summary import summarize
from tables import build_reference, draw_wide

sys.path.insert(0, str(ROOT / "tests"))
from support.kube.control_plane import ControlPlane  # type: ignore[import-not-found]
from support.kube.sluice_kinds import install_kinds  # type: ignore[import-not-found]
from support.ledger.postgres_server import postgres  # type: ignore[import-not-found]
from support.ledger.service import ServiceProcess  # type: ignore[import-not-found]

POLL: Final = timedelta(seconds=30)
PASSES: Final = 30


class Fleet:
    """Deployments, their model servers, and a monitor."""

    def __init__(self, plane: Any, service: Any, count: int, seed: int) -> None:
        self._plane, self._address, self._rng = plane, service.address, np.random.default_rng(seed)
        self._api, self._ledger = (
            KubernetesClient(login(plane.kubeconfig)),
            service.address.ledger(),
        )
        self._reference = build_reference(draw_wide(self._rng, 100_000))
        self._names, self.now = [f"model-{k}" for k in range(count)], datetime.now(UTC)
        own = KubernetesClient(login(plane.kubeconfig_for("monitor", ["system:masters"])))
        settings = ControllerSettings(poll_seconds=POLL.total_seconds())
        self.monitor = MonitorController(own, self._ledger, settings, clock=lambda: self.now)

    def deploy(self) -> None:
        """Create all deployments, each with the state that the first has after fifty checks."""
        deployments = [self._create(name) for name in track(self._names, "deploying")]
        tracker = Tracker(self._ledger, deployments[0])
        for _ in range(50):
            self.now += 2 * POLL
            self._report(self._names[:1], 0)
            tracker.check(self.now)
        for one in deployments:
            state = tracker.state.model_copy(update={"uid": one.uid, "revision": one.stable.name})
            cursor = self._ledger.read_summaries(one.name, one.stable.name, 0).cursor
            state.summary_cursor = cursor
            self._ledger.put_document(build_state_key(one), state.model_dump_json())

    def measure(self, name: str, passes: int, step: timedelta, *, has_rows: bool = False) -> Row:
        """Return the cost of several passes, per second of the monitor's clock."""
        before, cpu, longest = self._count_requests(), 0.0, 0.0
        for turn in track(range(passes), name):
            self.now += step
            if has_rows and turn % 2 == 0:
                self._report([one for k, one in enumerate(self._names) if k % 100], 0)
                self._report(self._names[::100], 1)
            began, wall = time.process_time(), time.monotonic()
            self.monitor.run_once()
            cpu, longest = cpu + time.process_time() - began, max(longest, time.monotonic() - wall)
        asked, seconds = self._count_requests() - before, passes * step.total_seconds()
        return {
            "phase": name,
            "cores": round(cpu / seconds, 3),
            "longest pass, s": round(longest, 1),
            "peak MiB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
            "API/s": round(asked["api"] / seconds, 2),
            "ledger/s": round(asked["ledger"] / seconds, 2),
        }

    def _create(self, name: str) -> Deployment:
        spec = {"model": {"uri": "models:/model/1"}, "strategy": {"type": "Canary"}}
        metadata, revision = {"name": name, "namespace": "default"}, f"{name}-v1"
        made = self._api.create(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": spec})
        status = {"phase": "Healthy", "stable": {"name": revision, "uri": "models:/model/1"}}
        key = DocumentKey(kind=DocumentKind.REFERENCE, deployment=name, name=revision)
        self._ledger.put_document(key, self._reference.model_dump_json())
        return Deployment.from_object(
            self._api.replace_status(MODEL_DEPLOYMENT, {**made, "status": status})
        )

    def _report(self, names: list[str], shift: float) -> None:
        frame, end = draw_wide(self._rng, 600), self.now.timestamp()
        frame["n0"] += shift
        body = summarize(
            self._reference, frame, np.zeros(600), period=(end - 60, end)
        ).model_dump_json()
        self._ledger.append_summaries(
            SummaryRecord(
                summary_id=f"{one}-{end}", deployment=one, revision=f"{one}-v1", body=body
            )
            for one in names
        )

    def _count_requests(self) -> Counter[str]:
        with self._address.http() as client:
            families = text_string_to_metric_families(client.get("/metrics").text)
        samples = (sample for family in families for sample in family.samples)
        ledger = sum(one.value for one in samples if one.name == "sluice_ledger_requests_total")
        return Counter(api=sum(1 for _ in self._plane.requests("monitor")), ledger=int(ledger))


def main() -> int:
    """Measure, print and save the results."""
    given = build_parser(__doc__).parse_args()
    count = 20 if given.quick else 1000
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        plane = ControlPlane.start(folder / "plane")
        stack.callback(plane.stop)
        install_kinds(plane)
        service = ServiceProcess(database=stack.enter_context(postgres()).database(), folder=folder)
        stack.callback(service.stop)
        service.start()
        fleet = Fleet(plane, service, count, given.seed)
        fleet.deploy()
        start = fleet.measure("start", 1, POLL)
        fleet.measure("settling", 18, 5 * POLL)
        rows = [
            fleet.measure("no rows", PASSES, POLL),
            fleet.measure("all busy", PASSES, POLL, has_rows=True),
        ]
        found = {one.name for one in fleet.monitor.snapshot() if one.incident}
    claims = {
        f"{count:,} deployments, {row['phase']}: {row['cores']} cores, {row['peak MiB']} MiB;"
        f" {row['API/s']} requests/s to the API server, {row['ledger/s']} to the ledger; at most"
        " half a core and 1 GiB": row["cores"] <= 0.5 and row["peak MiB"] <= 1024
        for row in rows
    }
    drifted = {f"model-{k}" for k in range(0, count, 100)}
    words = f"{len(found)} incidents for {len(drifted)} deployments with drift"
    return publish("monitor-fleet", given, [start, *rows], claims | {words: found == drifted})


if __name__ == "__main__":
    sys.exit(main())
