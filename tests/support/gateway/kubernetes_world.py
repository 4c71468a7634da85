"""The Kubernetes backend with the chart's real gateway, and processes on loopback as its Pods."""

import json
import os
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from itertools import count
from pathlib import Path

import httpx
from sluice_core.local.process import Process
from sluice_core.types import DesiredTraffic, ServingStatus
from sluice_kube.resources import DEPLOYMENT, MODEL_DEPLOYMENT, POD, SERVICE, name_of
from sluice_operator.backend.kubernetes.engine import KINDS, KubernetesEngine
from sluice_operator.backend.kubernetes.routes import LoadedRoutes
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.controller.gateway.gateways import Gateways
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import POD_TEMPLATE

from support.gateway.pod import GatewayProcess, read_archive
from support.kube.memory_api_server import MemoryApiServer
from support.kube.workloads import TEMPLATE
from support.local import standin_server
from support.local.engine_world import EngineWorld, list_received
from support.local.standin_runtime import standin
from support.seldon.world import NAMESPACE
from support.serving.process import free_ports


class LoopbackCluster:
    """A `ServingEngine`. One thread plays the operator's workers and Kubernetes' controllers."""

    def __init__(self, folder: Path, gateway: GatewayProcess) -> None:
        self.api, self.store, self.loaded = MemoryApiServer(), ObjectCache(), LoadedRoutes()
        self.stop = threading.Event()
        self._folder, self._gateway, self._lock = folder, gateway, threading.Lock()
        self._wanted: dict[str, DesiredTraffic] = {}
        self.servers: dict[str, Process] = {}
        self._addresses = (
            f"127.{os.getpid() // 256 % 250 + 1}.{os.getpid() % 256}.{n}" for n in count(1)
        )
        self.store.put(POD_TEMPLATE, self.api.create(POD_TEMPLATE, TEMPLATE))
        self.api.create(POD, {"metadata": {"name": "gateway", "namespace": NAMESPACE}})

        def fill(pod: dict) -> None:  # as another client, whose fields the operator's apply keeps
            pod["metadata"] |= gateway.template["metadata"]
            ports = [{"name": "status", "containerPort": gateway.status_port}]
            pod["spec"] = {"containers": [{"ports": ports}]}

        self.api.edit(POD, NAMESPACE, "gateway", fill)
        ready = [{"type": "Ready", "status": "True"}]
        self.api.paint(
            POD,
            NAMESPACE,
            "gateway",
            {"phase": "Running", "podIP": "127.0.0.1", "conditions": ready},
        )

    def observe(self, name: str) -> ServingStatus:
        with self._lock:
            return self._open(name).observe(name)

    def route(self, name: str, routing: DesiredTraffic) -> None:
        with self._lock:
            body = {"metadata": {"name": name, "namespace": NAMESPACE}, "spec": {}}
            self.store.put(MODEL_DEPLOYMENT, self.api.apply(MODEL_DEPLOYMENT, body))
            self._open(name).route(name, routing)
            self._wanted[name] = routing

    def run(self) -> None:
        mounted = b""
        while not self.stop.wait(0.1):
            with self._lock:
                for name, routing in self._wanted.items():
                    self._open(name).route(name, routing)
                self._run_pods()
            if (archive := read_archive(self.api, NAMESPACE)) != mounted:
                self._gateway.mount(mounted := archive)

    def close(self) -> None:
        for server in self.servers.values():
            server.close()

    def _open(self, name: str) -> KubernetesEngine:
        return KubernetesEngine(
            DeploymentTarget(namespace=NAMESPACE, deployment=name),
            cluster=self.api,
            store=self.store,
            loaded=self.loaded,
            resolve=lambda one: f"s3://{one.uri}",
        )

    def _run_pods(self) -> None:
        workloads = {name_of(one): one for one in self.api.list(DEPLOYMENT)}
        for name in self.servers.keys() - workloads:
            self.servers.pop(name).close()
        for name in workloads.keys() - self.servers:
            self._start(name, workloads[name])
        for name in (name for name, one in workloads.items() if "status" not in one):
            host = self.api.get(SERVICE, NAMESPACE, name)["spec"]["clusterIP"]
            with suppress(httpx.ConnectError):
                httpx.get(f"http://{host}:9000", trust_env=False, timeout=30)
                self.api.paint(DEPLOYMENT, NAMESPACE, name, {"availableReplicas": 1})
        for kind in KINDS:
            self.store.resync(kind, "", self.api.list(kind))

    def _start(self, name: str, workload: dict) -> None:
        host, folder = next(self._addresses), self._folder / name
        self.api.edit(SERVICE, NAMESPACE, name, lambda one: one["spec"].update(clusterIP=host))
        options = workload["spec"]["template"]["spec"]["initContainers"][0]["args"]
        given = dict(one.removeprefix("--").split("=", 1) for one in options)
        parameters = {"uri": given["uri"].removeprefix("s3://"), "extra": given}
        folder.mkdir(exist_ok=True)
        (folder / "settings.json").write_text(json.dumps({"host": host, "http_port": 9000}))
        (folder / "model-settings.json").write_text(
            json.dumps({"name": given["deployment"], "parameters": parameters})
        )
        self.servers[name] = Process(
            [sys.executable, "-S", standin_server.__file__, str(folder)], folder / "log"
        )


@contextmanager
def kubernetes_world(folder: Path) -> Iterator[EngineWorld]:
    """The world of the engine contract, with stand-in model servers."""
    gateway, models = GatewayProcess(folder / "gateway", *free_ports(1)), folder / "models"
    (gateway.volume / "expected").touch()
    with (
        closing(gateway.start()),
        closing(LoopbackCluster(folder, gateway)) as cluster,
        ThreadPoolExecutor(1) as pool,
    ):
        Gateways(
            cluster=cluster.api,
            store=cluster.store,
            namespaces=(NAMESPACE,),
            require_access=False,
            notify=lambda _: None,
            has_seldon=False,
            loaded=cluster.loaded,
        ).start(lambda: True, cluster.stop)
        running = pool.submit(cluster.run)
        try:
            yield EngineWorld(
                engine=cluster,
                url=gateway.url,
                one=standin(models, "loans-one"),
                two=standin(models, "loans-two"),
                seen_by=list_received,
                another=lambda name: standin(models, name),
                switch_seconds=5,
            )
        finally:
            cluster.stop.set()
            running.result()
