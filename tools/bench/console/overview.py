"""Measure how fast the console's overview responds with 1,000 deployments.

The objects are copies of deployments that the real controller has reconciled, each with ten
finished attempts. The console is its own process, and reads a state directory or a real API server.
On the API server, the status of 40 deployments changes before each request. Each time is the
median of seven requests.
"""

import argparse
import importlib
import json
import logging
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from timeit import repeat
from typing import Any, NamedTuple
from uuid import uuid4

from console_process import read_cpu, run_console
from sluice.services.installation.cluster_services import log_in
from sluice.services.installation.target import Target
from sluice_kube.client import build_path
from sluice_kube.error_response import RequestInfo
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, Kind, Object, name_of
from sluice_operator.kube.folder import FolderApiServer
from sluice_operator.local_mode.lock import hold_lock

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "console-overview.json"
sys.path.insert(0, str(ROOT / "tests"))
fleet, planes, spaces, kinds = (
    importlib.import_module(f"support.{name}")
    for name in (
        *("console.fleet", "kube.control_plane"),
        *("kube.control_plane_namespace", "kube.sluice_kinds"),
    )
)
Store = Callable[[Kind, Object, str, str], Object]
LIMIT_SECONDS, DELAY_SECONDS = 1.0, 3.0
TICK_SECONDS = 0.2
"""How late the page's script can start a refresh."""
NAMESPACES, ATTEMPTS, REQUESTS, CHANGES = 20, 10, 7, 40
GATES = [
    {"name": "errors", "metric": "ErrorRate", "margin": "2"},
    {"name": "latency", "metric": "LatencyExceedance", "threshold": "250ms"},
    {
        "name": "accuracy",
        "metric": "Accuracy",
        "comparison": "Relative",
        "labels": {"maturity": "1m"},
    },
]


class Load(NamedTuple):
    """One request for the overview."""

    seconds: float
    cpu_seconds: float
    page: str


def main() -> int:
    """Measure, print and save the times. Return 1 if the overview is too slow."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=1000, help="number of deployments")
    parser.add_argument("--only", choices=("local", "cluster"), help="measure one installation")
    parser.add_argument("--quick", action="store_true", help="40 deployments")
    given = parser.parse_args()
    logging.disable(logging.WARNING)  # the simulated rollbacks
    size, rows = 40 if given.quick else given.size, []
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        bodies = simulate(folder, size)
        if given.only != "cluster":
            rows.append(measure_local(folder, bodies))
        if given.only != "local":
            rows.append(measure_cluster(folder, bodies))
    claims = [claim for row in rows for claim in list_claims(row, size)]
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps({"name": RESULT.stem, "rows": rows, "claims": claims}, indent=2))
    for claim in claims:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in claims) else 1


def list_claims(row: dict[str, Any], size: int) -> list[dict[str, Any]]:
    """Compare the times of one installation with their limits."""
    subject = f"overview of {size:,} deployments {row['place']}"
    loads = [
        {
            "claim": f"{subject}: {name} takes {row[f'{key}seconds']:.2f} s, at most"
            f" {LIMIT_SECONDS:g} s; {row[f'{key}cpu_seconds']:.2f} CPU s; the slowest of"
            f" {REQUESTS} takes {row[f'{key}max_seconds']:.2f} s",
            "holds": row[f"{key}seconds"] <= LIMIT_SECONDS,
        }
        for name, key in (("the first load of a new process", "first_"), ("a later load", ""))
    ]
    if download := row.get("download_seconds"):
        ratio = row["first_seconds"] / download
        loads[0]["claim"] += f"; {ratio:.1f} times the {download:.2f} s to download the list"
    refresh = {
        "claim": f"{subject}: a change shows after up to {row['delay_seconds']:.1f} s, at most"
        f" {DELAY_SECONDS:g} s; a refresh takes {row['refresh_seconds']:.2f} s and"
        f" {row['refresh_cpu_seconds']:.2f} CPU s",
        "holds": row["delay_seconds"] <= DELAY_SECONDS,
    }
    return [*loads, refresh]


def simulate(folder: Path, size: int) -> list[Object]:
    """Return deployments, of which a fifth are rolling out or need a person."""
    settled = fleet.Simulation(folder, "sales", "sales", "Low", gates=GATES)
    for version in range(2, ATTEMPTS + 1):
        settled.deploy(version).until(phase="Healthy")
    healthy = settled.body
    earlier = healthy["status"]["history"][:-2]
    others = [
        body | {"status": body["status"] | {"history": earlier + body["status"]["history"]}}
        for body in fleet.simulate_fleet(folder)
    ]
    return [healthy if n % 5 else others[n // 5 % len(others)] for n in range(size)]


def fill(bodies: Sequence[Object], namespaces: Sequence[str], store: Store) -> list[Object]:
    """Store the deployments, and an incident for every tenth. Most incidents are closed."""
    stored = []
    for number, body in enumerate(bodies):
        name, namespace = f"{name_of(body)}-{number}", namespaces[number // 7 % len(namespaces)]
        stored.append(store(MODEL_DEPLOYMENT, body, namespace, name))
        if number % 10 == 0:
            incident = fleet.build_incident(name, state="Closed" if number % 50 else "Open")
            store(INCIDENT, incident, namespace, name_of(incident))
    return stored


def write_file(api: FolderApiServer, kind: Kind, body: Object, namespace: str, name: str) -> Object:
    """Write an object's file directly, with its status."""
    metadata = {"namespace": namespace, "name": name, "uid": str(uuid4())}
    metadata = body["metadata"] | metadata | {"resourceVersion": "1", "generation": 1}
    observed = {"observedGeneration": 1} if kind == MODEL_DEPLOYMENT else {}
    copy = {**body, "apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata}
    copy["status"] = body["status"] | observed
    path = api.path(kind, (namespace, name))
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(copy, indent=1))
    return copy


def measure_local(folder: Path, bodies: Sequence[Object]) -> dict[str, Any]:
    """Measure a state directory."""
    home = fleet.store_fleet(folder / "home", ())
    stored = fill(bodies, ["default"], partial(write_file, home.objects))
    with hold_lock(home):
        times = measure(stored, ["--home", str(home.root)], [], lambda: None)
    return {"place": "in a state directory", **times}


def measure_cluster(folder: Path, bodies: Sequence[Object]) -> dict[str, Any]:
    """Measure a real API server. The CPU time includes that of the API server and of etcd."""
    vars(planes)["GO_SETTINGS"] = ()  # tests limit the servers to one thread, and clusters do not
    plane = planes.ControlPlane.start(folder / "plane")
    try:
        kinds.install_kinds(plane)
        namespaces = [f"team-{number}" for number in range(NAMESPACES)]
        with plane.client() as client:
            for namespace in namespaces:
                spaces.make(client, namespace)
        api = log_in(Target(kubeconfig=plane.kubeconfig))[0]
        stored = fill(bodies, namespaces, partial(fleet.store_copy, api))
        servers = [plane.api_server_pid, plane.etcd_pid]
        change = partial(change_statuses, api, stored[:: max(1, len(stored) // CHANGES)])
        times = measure(stored, ["--kubeconfig", str(plane.kubeconfig)], servers, change)
        path = build_path(RequestInfo(verb="list", kind=MODEL_DEPLOYMENT))
        downloads = repeat(partial(api.request, "GET", path), repeat=REQUESTS, number=1)
        times["download_seconds"] = median(downloads)
    finally:
        plane.stop()
    return {"place": f"in {NAMESPACES} namespaces of a real API server", **times}


def change_statuses(api: KubernetesApi, bodies: list[Object]) -> None:
    """Write a new message to each deployment."""
    for index, body in enumerate(bodies):
        status = body["status"] | {"message": str(uuid4())}
        bodies[index] = api.replace_status(MODEL_DEPLOYMENT, {**body, "status": status})


def measure(
    stored: Sequence[Object], options: list[str], servers: list[int], change: Callable[[], None]
) -> dict[str, Any]:
    """Load the overview in several new processes, then load and refresh it in the last one."""
    firsts = []

    def load(headers: dict[str, str]) -> Load:
        change()
        before, began = sum(map(read_cpu, (pid, *servers))), time.perf_counter()
        page = client.get("/", headers=headers).raise_for_status().text
        seconds = time.perf_counter() - began
        assert f">{len(stored):,}</span>" in page, "the overview is incomplete"
        return Load(seconds, sum(map(read_cpu, (pid, *servers))) - before, page)

    for _ in range(REQUESTS - 1):
        with run_console(options) as (client, pid):
            firsts.append(load({}))
    with run_console(options) as (client, pid):
        firsts.append(load({}))
        loads = [load({}) for _ in range(REQUESTS)]
        refreshes = [load({"sluice-refresh": "1"}) for _ in range(REQUESTS)]
    row = {"object_bytes": len(json.dumps(stored)) / len(stored)}
    for key, found in (("first_", firsts), ("", loads), ("refresh_", refreshes)):
        row[f"{key}seconds"] = median(one.seconds for one in found)
        row[f"{key}max_seconds"] = max(one.seconds for one in found)
        row[f"{key}cpu_seconds"] = median(one.cpu_seconds for one in found)
    interval = float(refreshes[-1].page.partition('data-refresh="')[2].partition('"')[0])
    return row | {"delay_seconds": interval + TICK_SECONDS + row["refresh_seconds"]}


if __name__ == "__main__":
    sys.exit(main())
