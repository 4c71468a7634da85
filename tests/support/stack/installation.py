"""The whole stack on the node: installed by helm from our charts, with our images."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

import httpx

from support.charts.helm import run as helm
from support.eventually import eventually
from support.house import ROOT
from support.stack.image_pod import KubectlError, kubectl
from support.stack.objects import get_object, list_objects

NAMESPACE = "sluice"
RUNS = "training"
"""The namespace of pipeline steps. They write to a node folder, so it is not `restricted`."""
RELEASE = "sluice"
FILES = ROOT / "tests" / "e2e" / "stack"
SELDON_CRDS = (ROOT / "tests" / "support" / "crds", ROOT / "tests" / "support" / "crds_of_charts")
REAL_SELDON = "SLUICE_STACK_SELDON"
"""Environment variable: the release of an existing Seldon Core to use instead of the double.

Its kinds and the namespace must already exist.
"""
BACKEND = os.environ.get("SLUICE_STACK_BACKEND", "")
"""The value of `global.backend`. With `Kubernetes`, Seldon's kinds are removed from the node."""
HAS_SELDON = BACKEND != "Kubernetes"
ROUTE_HEADER = "x-seldon-route" if HAS_SELDON else "x-sluice-route"
MORE_VALUES = "SLUICE_STACK_VALUES"
"""Environment variable: a values file that overrides ours."""
SLUICE = Path(sys.executable).with_name("sluice")
PROFILE = ROOT / "helm" / "sluice" / "values-kind.yaml"
READY_SECONDS = 420.0
DEPLOYED = ("sluice-operator", "sluice-monitor", "sluice-ledger", "sluice-mlflow")
STATEFUL = ("sluice-postgresql", "sluice-object-store", "sluice-prometheus", "sluice-alertmanager")

Object = dict[str, Any]


@dataclass(kw_only=True)
class Stack:
    """What runs, and how long each part took."""

    kubeconfig: Path
    namespace: str = NAMESPACE
    values: tuple[str, ...] = ("values.yaml",)
    """Files in tests/e2e/stack that override the profile."""
    database: str = "sluice-postgresql-0"
    """The Pod of the ledger's database."""
    seconds: dict[str, float] = field(default_factory=dict)

    @contextmanager
    def timed(self, part: str) -> Iterator[None]:
        """Record how long a part took in build/e2e/stack.json."""
        began = time.monotonic()
        yield
        self.seconds[part] = round(time.monotonic() - began, 1)
        file = ROOT / "build" / "e2e" / "stack.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(self.seconds, indent=1))

    def helm(self, *arguments: str) -> str:
        """What helm prints."""
        return helm(*arguments, "--namespace", self.namespace, "--kubeconfig", str(self.kubeconfig))

    def sluice(self, *arguments: str) -> "subprocess.CompletedProcess[str]":
        """Run `sluice` against the cluster."""
        command = [SLUICE, *arguments, "--kubeconfig", self.kubeconfig]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def install(self, *options: str, checkout: Path = ROOT) -> None:
        """Install or upgrade the release from a checkout's chart, without waiting for Pods."""
        profile = checkout / PROFILE.relative_to(ROOT)
        values = [f"--values={file}" for file in (profile, *(FILES / one for one in self.values))]
        theirs: tuple[str, ...] = ()
        if release := os.environ.get(REAL_SELDON):
            said = f"seldon.serverConfig.install=false,seldon.runtime.release={release}"
            theirs = ("--set", "seldon.enabled=false" if is_seldon_v1() else said)
        if BACKEND:
            theirs = (*theirs, "--set", f"global.backend={BACKEND}")
        if more := os.environ.get(MORE_VALUES):
            theirs = (*theirs, "--values", more)
        chart = str(checkout / "helm" / "sluice")
        self.helm("upgrade", "--install", RELEASE, chart, *values, *theirs, *options)

    def await_ready(self) -> None:
        """Wait until every component responds."""
        for name in DEPLOYED:
            self.await_rolled_out(f"deployment/{name}")
        for name in STATEFUL:
            self.await_rolled_out(f"statefulset/{name}")
        for name in () if is_seldon_v1() else self.list_serving():
            self.await_rolled_out(name)
        self.await_jobs()

    def list_serving(self) -> tuple[str, ...]:
        """The gateway, and Seldon's model servers unless the release has no Seldon."""
        values = json.loads(self.helm("get", "values", RELEASE, "--output=json")) or {}
        has_seldon = values.get("global", {}).get("backend") != "Kubernetes"
        return ("deployment/sluice-gateway", *["statefulset/sluice"] * has_seldon)

    def await_jobs(self) -> None:
        """Wait until the buckets are created."""
        eventually(self._buckets_are_made, within=READY_SECONDS, every=1.0)

    def await_rolled_out(self, name: str) -> None:
        """Wait until all replicas of a component are ready, or fail with the reason."""
        exists = lambda: kubectl("get", name, "-n", self.namespace, "-o", "name")  # noqa: E731
        eventually(lambda: _quietly(exists), within=READY_SECONDS, every=1.0)
        timeout = f"--timeout={READY_SECONDS:.0f}s"
        try:
            kubectl("rollout", "status", name, "-n", self.namespace, timeout)
        except KubectlError as error:
            raise AssertionError(f"{error}\n{self.pods()}") from error

    def find_host(self) -> str:
        """The address of the node."""
        return httpx.URL(kubectl("config", "view", "-o=jsonpath={..server}")).host

    def pods(self) -> str:
        """The Pods as kubectl lists them."""
        return kubectl("get", "pods", "-A", "-o", "wide")

    def get(self, kind: str, name: str) -> Object:
        """An object of the namespace."""
        return get_object(kind, self.namespace, name)

    def apply(self, body: Object, namespace: str = "") -> None:
        """Apply from a file, as a user would."""
        kubectl("apply", "-n", namespace or self.namespace, "-f", "-", stdin=json.dumps(body))

    def kill(self, name: str) -> None:
        """Force-delete Pods, selected by `-l LABEL` or by name."""
        words = (*name.split(), "--grace-period=0", "--force")
        kubectl("delete", "pod", "-n", self.namespace, *words)

    def evict(self, name: str) -> None:
        """Evict a Pod as a node drain does. A disruption budget may prevent it."""
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        path = f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction"
        kubectl("create", "--raw", path, "-f", "-", stdin=json.dumps(body))

    def query_ledger(self, query: str, pod: str = "") -> list[str]:
        """Query the database directly, bypassing the service."""
        psql = ("psql", "-U", "postgres", "-d", "ledger", "-Atc", query)
        return kubectl("exec", "-n", self.namespace, pod or self.database, "--", *psql).splitlines()

    def run_job(self, verb: str, outcome: str = "Complete") -> str:
        """Run a Job from one of the chart's CronJobs, check its outcome and return its log."""
        name = f"{verb}-{time.time_ns()}"
        kubectl("create", "job", name, f"--from=cronjob/sluice-{verb}", "-n", self.namespace)

        def read_outcome() -> set[str]:
            conditions = self.get("job", name)["status"].get("conditions", ())
            return {one["type"] for one in conditions} & {"Complete", "Failed"}

        ended = eventually(read_outcome, within=400, every=0.5)
        selection = ("-n", self.namespace, "-l", f"job-name={name}", "--all-containers")
        log = kubectl("logs", *selection, "--tail=100", "--ignore-errors")
        assert ended == {outcome}, f"{log}\n{self.pods()}"
        return log

    def secret(self, name: str) -> dict[str, str]:
        """What a Secret holds, still encoded."""
        data: dict[str, str] = self.get("secret", name)["data"]
        return data

    def _buckets_are_made(self) -> bool:
        jobs = list_objects("jobs", self.namespace)
        return bool(jobs) and all(job["status"].get("succeeded") for job in jobs)


@contextmanager
def connect_gateway(stack: Stack) -> Iterator[httpx.Client]:
    """Connect through a NodePort. `kubectl port-forward` may exit when Envoy rejects and closes."""
    name, service = "gateway-outside", stack.get("service", "sluice-gateway")["spec"]
    spec = {"type": "NodePort", "selector": service["selector"], "ports": service["ports"]}
    stack.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
    port = stack.get("service", name)["spec"]["ports"][0]["nodePort"]
    host = stack.find_host()
    transport = httpx.HTTPTransport(retries=6)  # reconnect until kube-proxy knows the port
    try:
        with httpx.Client(base_url=f"http://{host}:{port}", transport=transport, timeout=30) as one:
            yield one
    finally:
        kubectl("delete", "service", name, "-n", NAMESPACE)


def is_seldon_v1() -> bool:
    """Whether the installed Seldon is Seldon Core 1."""
    return os.environ.get(REAL_SELDON, "").startswith("1.")


def kubeconfig_in(folder: Path) -> Path:
    """The administrator's kubeconfig, for programs other than kubectl.

    Raises:
        KubectlError: The node is unreachable.
    """
    file = folder / "kubeconfig"
    file.write_text(kubectl("config", "view", "--raw", "--flatten"))
    kubectl("version")
    return file


def make_room() -> None:
    """Create clean namespaces, with Seldon or its double."""
    take_away()
    real = REAL_SELDON in os.environ
    levels = {RUNS: "privileged"} | ({} if real else {NAMESPACE: "restricted"})
    for name, level in levels.items():
        labels = {"pod-security.kubernetes.io/enforce": level}
        metadata = {"name": name, "labels": labels}
        body = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
        kubectl("create", "-f", "-", stdin=json.dumps(body))
    if not HAS_SELDON:
        kubectl("delete", "--ignore-not-found", *(f"--filename={one}" for one in SELDON_CRDS))
    elif not real:
        install_double(NAMESPACE)


def install_double(namespace: str) -> None:
    """Seldon's kinds, and its double for one namespace."""
    kubectl("apply", "--server-side", *(f"--filename={folder}" for folder in SELDON_CRDS))
    kubectl("apply", "-n", namespace, "-f", str(FILES / "seldon.yaml"))


def take_away(*more: str) -> None:
    """Delete the namespaces, including objects that wait for a controller that may be gone."""
    delete_namespaces(RUNS, *more, *(() if REAL_SELDON in os.environ else (NAMESPACE,)))


def delete_namespaces(*names: str) -> None:
    """Delete these namespaces, and wait until they are gone."""
    kubectl("delete", "namespace", *names, "--ignore-not-found", "--wait=false")
    # otherwise the namespace controller waits for half of the Pods' longest grace period
    for name in names:
        _quietly(partial(kubectl, "delete", "pods", "-n", name, "--all", "--now", "--wait=false"))
    eventually(lambda: not _left(names), within=300, every=2.0)


def _left(names: tuple[str, ...]) -> list[str]:
    """The remaining namespaces. The controllers that would release their objects may be gone."""
    found = kubectl("get", "namespace", *names, "--ignore-not-found", "-o", "name")
    left = [one.removeprefix("namespace/") for one in found.split()]
    for name, kind in product(set(left) - {RUNS}, ("modeldeployments", "experiments", "models")):
        _quietly(partial(_let_go, name, kind))
    return left


def _let_go(namespace: str, kind: str) -> None:
    for name in kubectl("get", kind, "-n", namespace, "-o", "name").split():
        none = json.dumps({"metadata": {"finalizers": None}})
        kubectl("patch", name, "-n", namespace, "--type=merge", "-p", none)


def _quietly(check: Any) -> bool:
    """Whether the check passes. An object that does not exist yet is not an error."""
    try:
        return bool(check())
    except KubectlError:
        return False
