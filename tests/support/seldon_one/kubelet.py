"""Pods of Seldon Core 1 as processes of this machine: a model server each, behind an executor.

Plays Kubernetes for an API server on which an operator of Seldon works. A replica can be made to
crash again and again; a changed Deployment is rolled over, the former Pods staying until the new
ones answer.
"""

import base64
import hashlib
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
from sluice_kube.errors import ClusterError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import Object, name_of
from sluice_operator.local.watched_file import write_watched_json
from sluice_operator.seldon.v1_workloads import service_name

from support.seldon_one.ground import Plain
from support.seldon_one.launch import METRICS_PATH, launched
from support.seldon_one.world import DEPLOYMENT, TEMPLATE
from support.serving.process import MLSERVER, free_ports

TURN_SECONDS = 0.25
GRPC = 5001


@dataclass
class Pod:
    """One replica."""

    predictor: Mapping[str, Any]
    template: str
    folder: Path
    ports: tuple[int, int]
    model: int
    processes: list["subprocess.Popen[bytes]"] = field(default_factory=list)
    ready: bool = False
    crashing: bool = False

    def look(self) -> None:
        """Whether it answers; once it does, only its end changes that."""
        if any(process.poll() is not None for process in self.processes):
            self.ready = False
        elif not self.ready:
            urls = [f"http://127.0.0.1:{self.model}/v2/health/ready"]
            urls += [f"http://127.0.0.1:{self.ports[0]}{METRICS_PATH}"]
            self.ready = all(_answers(url) for url in urls)

    def end(self) -> None:
        """Stop both processes."""
        for process in self.processes:
            process.terminate()


def _answers(url: str) -> bool:
    try:
        return httpx.get(url, trust_env=False, timeout=2).is_success
    except httpx.TransportError:
        return False


class Kubelet:
    """Runs the Deployments of one namespace."""

    def __init__(
        self, cluster: KubernetesApi, namespace: str, folder: Path, environment: Mapping[str, str]
    ) -> None:
        """Nothing runs before `start`; the environment is for every model server."""
        self.targets = folder / "targets" / "targets.json"
        self._cluster, self._namespace, self._folder = cluster, namespace, folder
        self._environment = dict(environment)
        self._pods: dict[str, list[Pod]] = {}
        self._gone: list[Pod] = []
        self._told: list[Plain] | None = None
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Work until `stop`."""
        self._thread.start()

    def stop(self) -> None:
        """End everything."""
        self._over.set()
        self._thread.join()
        pods = [*self._gone, *self._every()]
        for pod in pods:
            pod.end()
        for process in (process for pod in pods for process in pod.processes):
            process.wait(60)

    def crash(self, predictor: str) -> None:
        """One replica ends, and ends again whenever it is started."""
        pod = next(one for one in self._of(predictor) if one.ready)
        pod.crashing = True
        pod.end()

    def endpoints(self, host: str, port: int) -> list[tuple[str, int]]:
        """Where the replicas behind a Service listen."""
        service = host.partition(".")[0]
        found = [pod for pod in self._every() if pod.ready and _service(pod) == service]
        return [("127.0.0.1", pod.ports[port == GRPC]) for pod in found]

    def _every(self) -> list[Pod]:
        return [pod for pods in tuple(self._pods.values()) for pod in tuple(pods)]

    def _of(self, predictor: str) -> Iterable[Pod]:
        return (pod for pod in self._every() if pod.predictor["name"] == predictor)

    def _run(self) -> None:
        while not self._over.wait(TURN_SECONDS):
            with suppress(ClusterError):
                self._turn()

    def _turn(self) -> None:
        bodies = {name_of(one): one for one in self._cluster.list(DEPLOYMENT, self._namespace)}
        for name in self._pods.keys() - bodies.keys():
            self._dismiss(self._pods.pop(name))
        for name, body in bodies.items():
            if body["metadata"].get("deletionTimestamp"):
                self._dismiss(self._pods.pop(name, []))
                metadata = {**body["metadata"], "finalizers": []}
                self._cluster.replace(DEPLOYMENT, {**body, "metadata": metadata})
                continue
            self._roll(name, body)
            self._report(name, body)
        shown = [f"127.0.0.1:{pod.ports[0]}" for pod in self._every() if not pod.crashing]
        labels = {"namespace": self._namespace}
        groups = [{"targets": [one], "labels": labels} for one in sorted(shown)]
        if self._told != groups:
            write_watched_json(self.targets, groups)  # type: ignore[arg-type]
            self._told = groups

    def _roll(self, name: str, body: Object) -> None:
        pods, template = self._pods.setdefault(name, []), _template(body)
        for pod in pods:
            pod.look()
        fresh = [pod for pod in pods if pod.template == template]
        fresh.sort(key=lambda pod: not pod.ready)
        wanted = int(body["spec"].get("replicas", 1))
        former = [pod for pod in pods if pod.template != template]
        surplus = fresh[wanted:]
        if all(pod.ready for pod in fresh[:wanted]) and len(fresh) >= wanted:
            surplus += former
        self._dismiss(surplus)
        self._pods[name] = [pod for pod in pods if pod not in surplus]
        for _ in range(wanted - len(fresh)):
            self._pods[name].append(self._started(name, body, template))

    def _dismiss(self, pods: Iterable[Pod]) -> None:
        for pod in pods:
            pod.end()
            self._gone.append(pod)

    def _report(self, name: str, body: Object) -> None:
        pods = self._pods[name]
        ready = sum(pod.ready for pod in pods)
        counts = {"replicas": len(pods), "readyReplicas": ready, "availableReplicas": ready}
        counts["unavailableReplicas"] = len(pods) - ready
        status: Plain = {key: count for key, count in counts.items() if count}
        status["observedGeneration"] = body["metadata"].get("generation", 1)
        whole = ready >= int(body["spec"].get("replicas", 1))
        status["conditions"] = [
            {"type": "Available", "status": str(whole), "reason": "Replicas", "message": ""},
            {"type": "Progressing", "status": "True", "reason": "Replicas", "message": ""},
        ]
        if status != (body.get("status") or {}):
            self._cluster.replace_status(DEPLOYMENT, {**body, "status": status})

    def _started(self, name: str, body: Object, template: str) -> Pod:
        predictor = _predictor(body)
        model, grpc, metrics, *listens = free_ports(5)
        folder = self._folder / f"{name}-{model}"
        shutil.copytree(predictor["graph"]["modelUri"], folder / "models")
        pod = Pod(predictor, template, folder, (listens[0], listens[1]), model)
        variables = {
            "MLSERVER_HTTP_PORT": str(model),
            "MLSERVER_GRPC_PORT": str(grpc),
            "MLSERVER_METRICS_PORT": str(metrics),
            "MLSERVER_MODEL_NAME": "model",
            "MLSERVER_MODEL_URI": str(folder / "models"),
            "PREDICTIVE_UNIT_PARAMETERS": json.dumps(predictor["graph"].get("parameters", [])),
            "PREDICTOR_ID": predictor["name"],
            # what our image sets
            "MLSERVER_HOST": "127.0.0.1",
            "MLSERVER_PARALLEL_WORKERS": "0",
            "MLSERVER_MODEL_REPOSITORY_IMPLEMENTATION": (
                "sluice_serving.repository.PackageRepository"
            ),
            "SLUICE_SPOOL": str(folder / "spool"),
        }
        self._launch(pod, [str(MLSERVER), "start", str(folder / "models")], variables)
        self._launch(pod, *launched(predictor, pod.ports, (model, grpc)))
        return pod

    def _launch(self, pod: Pod, command: list[str], variables: Mapping[str, str]) -> None:
        environment = os.environ | self._environment | dict(variables)
        with (pod.folder / f"log-{len(pod.processes)}").open("ab") as log:
            pod.processes.append(
                subprocess.Popen(
                    command, stdout=log, stderr=subprocess.STDOUT, env=environment, cwd=pod.folder
                )
            )


def _service(pod: Pod) -> str:
    deployment = pod.predictor["name"].rpartition("-")[0]
    return service_name(deployment, pod.predictor["name"])


def _predictor(body: Object) -> Plain:
    """What the executor is told of its predictor; the double notes it beside the object."""
    noted = body["metadata"].get("annotations", {}).get(TEMPLATE)
    if noted:
        return dict(json.loads(noted))
    containers = body["spec"]["template"]["spec"]["containers"]
    variables = [one for container in containers for one in container.get("env", ())]
    told = next(one["value"] for one in variables if one["name"] == "ENGINE_PREDICTOR")
    return dict(json.loads(base64.b64decode(told)))


def _template(body: Object) -> str:
    noted = body["metadata"].get("annotations", {}).get(TEMPLATE)
    text = noted or json.dumps(body["spec"]["template"], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()
