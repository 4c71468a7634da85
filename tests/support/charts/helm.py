"""Render our charts with the real helm, and install them when a test requests it."""

import os
import pickle
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from support.charts.seldon_server_pod import server_pod
from support.house import ROOT
from support.kube.control_plane import kubernetes_version, node_programs
from support.tiers import require_integration

CHARTS = ROOT / "helm"
EKS = ROOT / "examples" / "production" / "eks"
PARTS = (
    "operator",
    "postgresql",
    "object-store",
    "ledger",
    "mlflow",
    "prometheus",
    "grafana-dashboards",
    "seldon",
    "kfp",
    "valkey",
)
PROFILES = ("kind", "dev", "test", "staging", "prod")
WORKLOADS = ("Deployment", "StatefulSet", "Job")

FAST = ("--qps", "1000", "--burst-limit", "1000")
"""Raise helm's client-side rate limit. A loopback API server needs no protection."""

LESS_GARBAGE_COLLECTION = {"GOGC": "400"}
"""Saves a third of the CPU time of a short-lived Go program."""

Object = dict[str, Any]


class HelmError(Exception):
    """helm failed. The message is helm's own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChartValues:
    """A chart with values."""

    chart: str
    files: tuple[str, ...] = ()
    """Values files, relative to the chart."""
    sets: tuple[str, ...] = ()
    """In the format of `--set-json`."""

    def __str__(self) -> str:
        """The test ID."""
        return "-".join((self.chart, *(Path(file).stem for file in self.files)))

    @property
    def options(self) -> list[str]:
        """The command-line options."""
        folder = CHARTS / self.chart
        named = [option for file in self.files for option in ("--values", str(folder / file))]
        return [*named, *(option for one in self.sets for option in ("--set-json", one))]


def alone(chart: str, *sets: str) -> ChartValues:
    """A standalone subchart with its minimum required values."""
    least = "ci/alone-values.yaml"
    files = (least,) if (CHARTS / chart / least).exists() else ()
    return ChartValues(chart=chart, files=files, sets=sets)


def profile(name: str, *sets: str) -> ChartValues:
    """The umbrella chart with one of its profiles, and the names that the profile requires."""
    given = (f"values-{name}.yaml", f"ci/{name}-values.yaml")
    files = tuple(file for file in given if (CHARTS / "sluice" / file).exists())
    return ChartValues(chart="sluice", files=files, sets=sets)


def eks(*names: str) -> ChartValues:
    """The production profile with the EKS example and its files `NAME.values.yaml`."""
    files = ("values.yaml", *(f"{name}.values.yaml" for name in names))
    return ChartValues(chart="sluice", files=("values-prod.yaml", *(str(EKS / f) for f in files)))


WITHOUT_SELDON = 'global.backend="Kubernetes"'
EVERYTHING = (*(profile(name) for name in PROFILES), *(alone(chart) for chart in PARTS))
ALERTMANAGER = (
    'alertmanager={"enabled":true,"existingSecret":"receivers",'
    '"defaultReceiver":{"webhook_configs":[{"url":"http://hook.example.org"}]}}'
)
"""Enables the part of the Prometheus chart that no profile enables."""


def helm(major: int = 3) -> Path:
    """Return the executable of Helm 3 or Helm 4.

    Raises:
        HelmError: It is not installed.
    """
    require_integration("Helm")
    program = node_programs() / {3: "helm", 4: "helm4"}[major]
    if not os.access(program, os.X_OK):
        raise HelmError(f"{program} is missing: run `make helm` to install it")
    return program


def run(*arguments: str, home: Path | None = None, major: int = 3) -> str:
    """Run helm and return its output.

    Raises:
        HelmError: The command failed.
    """
    done = subprocess.run(
        [str(helm(major)), *arguments, *FAST],
        env=os.environ | LESS_GARBAGE_COLLECTION | ({"HOME": str(home)} if home else {}),
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    if done.returncode:
        raise HelmError(f"{done.stdout}{done.stderr}")
    return done.stdout


def rendered(
    values: ChartValues, namespace: str = "sluice", release: str = "sluice"
) -> tuple[Object, ...]:
    """Every object that an installation would create."""
    return _render(values, namespace, release)


@cache
def _render(values: ChartValues, namespace: str, release: str) -> tuple[Object, ...]:
    text = run(
        "template",
        release,
        str(CHARTS / values.chart),
        *("--namespace", namespace, "--kube-version", kubernetes_version()),
        *values.options,
    )
    documents = re.split(r"^---$", text, flags=re.MULTILINE)
    return tuple(filter(None, (pickle.loads(_parse(one)) for one in documents)))


@cache
def _parse(document: str) -> bytes:
    """Most objects are the same in many renderings. Each gets its own copy, to modify."""
    return pickle.dumps(yaml.load(document, Loader=yaml.CSafeLoader))


def named(objects: Sequence[Object], kind: str, name: str) -> Object:
    """The one object of that kind and name."""
    found = [o for o in objects if o["kind"] == kind and o["metadata"]["name"] == name]
    assert len(found) == 1, f"{len(found)} of {kind} {name}"
    return found[0]


def pods(objects: Sequence[Object]) -> Iterator[tuple[str, Object]]:
    """The Pod and the name of each workload, including Seldon's servers.

    The Pod of a Server omits Seldon's own containers.
    """
    for one in objects:
        if one["kind"] in WORKLOADS:
            yield f"{one['kind']} {one['metadata']['name']}", one["spec"]["template"]["spec"]
        if one["kind"] == "PodTemplate" and one["metadata"]["name"].startswith("sluice-model-"):
            yield f"PodTemplate {one['metadata']['name']}", one["template"]["spec"]
        if one["kind"] == "ServerConfig":
            yield f"ServerConfig {one['metadata']['name']}", one["spec"]["podSpec"]
        if one["kind"] == "Server":
            pod = server_pod(objects, one)
            ours = [container for container in pod["containers"] if container["name"] == "mlserver"]
            yield f"Server {one['metadata']['name']}", pod | {"containers": ours}


def containers(pod: Object) -> list[Object]:
    """All containers, including init containers."""
    return [*pod.get("initContainers", ()), *pod["containers"]]
