"""Test docs/operations/front.md behind a real controller, as Ingress and as HTTPRoute.

Traefik reads the chart's objects from a real API server. The proxy, MLflow, the ledger and their
clients are real. An echo server replaces the Kubeflow UI and the gateway. No Pods run.
"""

import argparse
import importlib
import json
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import kfp
import pytest
import yaml
from mlflow import MlflowClient
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_core.local.process import Process
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.records import Label

ROOT = Path(__file__).resolve().parents[3]
RESULT = ROOT / "build" / "bench" / "front-controller.json"
sys.path.insert(0, str(ROOT / "tests"))
front, charts, planes, ledgers, databases, waiting = map(
    importlib.import_module,
    (
        "support.gateway.front_site",
        "support.charts.helm",
        "support.kube.control_plane",
        "support.ledger.service",
        "support.ledger.postgres_server",
        "eventually",
    ),
)
MLFLOW, LEDGER = "https://mlflow.example.com", "https://ledger.example.com"
PIPELINES = "https://pipelines.example.com"
MODEL = "https://models.example.com/v2/models/churn/infer"
SECRETS = {"ingress.yaml": ("sluice", "sluice-front-tls"), "gateway-api.yaml": ("traefik", "tls")}
"""Where the controller finds the certificate, for each example."""
PLATFORM = """
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {{name: traefik}}
spec: {{controller: traefik.io/ingress-controller}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {{name: traefik}}
spec: {{controllerName: traefik.io/gateway-controller}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {{name: public, namespace: traefik}}
spec:
  gatewayClassName: traefik
  listeners:
    - {{name: http, protocol: HTTP, port: {plain}, allowedRoutes: {{namespaces: {{from: All}}}}}}
    - name: https
      protocol: HTTPS
      port: {secure}
      tls: {{certificateRefs: [{{name: tls}}]}}
      allowedRoutes: {{namespaces: {{from: All}}}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: front, namespace: sluice, labels: {{kubernetes.io/service-name: sluice-front}}}}
addressType: FQDN  # the type IPv4 takes no loopback address
ports: [{{name: http, port: {proxy}}}]
endpoints: [{{addresses: [127.0.0.1], conditions: {{ready: true, serving: true}}}}]
"""
Finding = tuple[str, bool]


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """The API server, the proxy, and MLflow's internal address."""

    plane: Any
    site: Any
    mlflow_port: int

    def kubectl(self, *words: str, stdin: str = "") -> None:
        """Run kubectl. A warning, such as one from Pod Security, counts as a rejection."""
        done = self.plane.kubectl(*words, stdin=stdin)
        if done.returncode or done.stderr:
            raise RuntimeError(done.stderr)

    def apply(self, text: str) -> None:
        """Apply objects with strict validation."""
        self.kubectl("apply", "--server-side", "--validate=strict", "-f", "-", stdin=text)

    def put_certificate(self, example: str, credential: Any) -> None:
        """Store a certificate, as cert-manager would."""
        namespace, name = SECRETS[example]
        data = {"tls.crt": credential.certificate.decode(), "tls.key": credential.key.decode()}
        secret = {"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls"}
        metadata = {"name": name, "namespace": namespace}
        self.apply(json.dumps(secret | {"metadata": metadata, "stringData": data}))

    def run_doctor(self) -> str:
        """Return the findings of `sluice doctor`, one per line."""
        commands = SuggestedCommands(
            namespace="sluice", release="sluice", kubeconfig=self.plane.kubeconfig
        )
        found = diagnose(commands, [Group.FRONT])
        return "\n".join(f"{one.status} {one.object}: {one.message}" for one in found)


def main() -> int:
    """Run the checks. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--traefik", help="path to the Traefik binary")
    parser.add_argument("--crds", help="a folder with the CRDs of Gateway API and cert-manager")
    given = parser.parse_args()
    if not (given.traefik and given.crds):
        print("Skipped: pass --traefik and --crds.")
        return 0
    claims = {}
    with (
        tempfile.TemporaryDirectory(prefix="sluice-front-") as folder,
        running_cluster(Path(folder), given.traefik, given.crds) as cluster,
    ):
        for example in SECRETS:
            for claim, holds in try_example(cluster, example):
                claims[f"{example}: {claim}"] = holds
                print("holds" if holds else "FAILS", f"{example}: {claim}", flush=True)
    print(f"{sum(claims.values())} of {len(claims)} hold")
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps(claims, indent=1) + "\n")
    return 0 if all(claims.values()) else 1


@contextmanager
def running_cluster(folder: Path, traefik: str, crds: str) -> Iterator[Cluster]:
    """Start every server on loopback. The chart's objects are not installed yet."""
    plain, secure, mlflow = front.free_ports(3)
    with ExitStack() as stack:
        stack.enter_context(closing(start_mlflow(folder, mlflow)))
        plane = planes.ControlPlane.start(folder / "plane")
        stack.callback(plane.stop)
        database = stack.enter_context(databases.postgres()).database()
        ledger = stack.enter_context(ledgers.service(database, folder))
        echo = stack.enter_context(front.serving_echo())
        ports = {"mlflow": mlflow, "ledger": httpx.URL(ledger.url).port}
        ports |= {"pipelines": echo, "predictions": echo}
        site = stack.enter_context(front.running_proxy(folder, ports))
        cluster = Cluster(plane=plane, site=site, mlflow_port=mlflow)
        plane.kubectl("apply", "--server-side", "-f", crds)
        cluster.kubectl("wait", "--for=condition=established", "crd", "--all")
        for name in ("sluice", "traefik"):
            cluster.kubectl("create", "namespace", name)
        cluster.kubectl("label", "ns", "sluice", "pod-security.kubernetes.io/warn=restricted")
        platform = PLATFORM.format(plain=plain, secure=secure, proxy=site.proxy_port)
        plane.kubectl("apply", "-f", "-", stdin=platform).check_returncode()
        command = [
            *("/usr/bin/env", f"KUBECONFIG={plane.kubeconfig}", traefik),
            *("--global.checknewversion=false", "--global.sendanonymoususage=false"),
            *("--providers.kubernetesingress", "--providers.kubernetesgateway"),
            f"--entrypoints.web.address=127.0.0.1:{plain}",
            f"--entrypoints.websecure.address=127.0.0.1:{secure}",
            "--entrypoints.websecure.http.tls",
        ]
        stack.enter_context(closing(Process(command, folder / "traefik.log")))
        stack.enter_context(front.resolving({80: plain, 443: secure}, site.provider_port))
        waiting.eventually(lambda: ask(site, f"http://127.0.0.1:{mlflow}/health") == "200", 200, 1)
        yield cluster


def start_mlflow(folder: Path, port: int) -> Process:
    """Start MLflow with the hosts and origins that the chart allows."""
    objects = charts.rendered(front.build_values())
    pod = charts.named(objects, "Deployment", "sluice-mlflow")["spec"]["template"]["spec"]
    command = [
        *("/usr/bin/env", "-C", str(folder), "MLFLOW_SERVER_ENABLE_JOB_EXECUTION=false"),
        *("MLFLOW_DISABLE_TELEMETRY=true", sys.executable, "-m", "mlflow", "server"),
        *(f"--port={port}", "--workers=1", "--backend-store-uri=sqlite:///mlflow.db"),
        *(word for word in pod["containers"][0]["args"] if "allowed" in word),
    ]
    return Process(command, folder / "mlflow.log")


def try_example(cluster: Cluster, example: str) -> Iterator[Finding]:
    """Install an example, use it, expire and renew its certificate, and remove it."""
    site = cluster.site
    objects = charts.rendered(front.build_values(files=(example,)))
    text = yaml.safe_dump_all(o for o in objects if "sluice-front" in o["metadata"]["name"])
    cluster.apply(text)
    cluster.put_certificate(example, site.credential)
    yield "MLflow asks for a login", becomes(lambda: ask(site, MLFLOW) == "401")
    yield from try_browser(site)
    yield from try_programs(site, example)
    told = cluster.run_doctor()
    yield "the doctor finds four valid hosts", told.count("ok host") == 4 and "failure" not in told
    cluster.put_certificate(example, front.build_certificate("*.example.com", days_left=-1))
    yield "clients refuse an expired certificate", becomes(lambda: "VERIFY" in ask(site, MODEL))
    print(told := cluster.run_doctor())
    yield "the doctor names it for each host", told.count("its certificate expired on") == 4
    cluster.put_certificate(example, site.credential)
    yield "a new one needs no restart", becomes(lambda: ask(site, MODEL) == "200")
    cluster.kubectl("delete", "-f", "-", stdin=text)
    yield "without the objects nothing is exposed", becomes(lambda: ask(site, MODEL) != "200")


def try_browser(site: Any) -> Iterator[Finding]:
    """Test browser access as a member, then as a user from another group."""
    search = f"{MLFLOW}/ajax-api/2.0/mlflow/experiments/search"
    site.provider.claims = dict(front.MEMBER)
    with site.open_client(accept="text/html") as browser:
        yield "a member logs in to MLflow's pages", "<title>MLflow" in browser.get(MLFLOW).text
        found = browser.post(search, json={"max_results": 1}, headers={"origin": MLFLOW})
        yield "those pages can search", "experiments" in found.text and found.is_success
        yield "and to Kubeflow's host", browser.get(PIPELINES).is_success
    site.provider.claims["groups"] = ["sales"]
    with site.open_client(accept="text/html") as browser:
        yield "another group gets 403", browser.get(MLFLOW).status_code == 403


def try_programs(site: Any, name: str) -> Iterator[Finding]:
    """Test the MLflow, ledger and Kubeflow clients, and plain HTTP requests."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
        patch.setenv("MLFLOW_TRACKING_TOKEN", site.sign())
        for variable in ("MLFLOW_TRACKING_SERVER_CERT_PATH", "SSL_CERT_FILE"):
            patch.setenv(variable, str(site.folder / "tls.crt"))
        client = MlflowClient(MLFLOW, MLFLOW)
        client.create_registered_model(name)
        yield "MLflow's client registers a model", client.get_registered_model(name).name == name
        with closing(HttpLedger(LEDGER, lambda: ledgers.token_of("business"))) as ledger:
            taken = ledger.append_labels([Label(request_id=name, row=0, label="yes", at=1.0)])
        yield "the ledger's client submits a label", taken == 1
    trust = str(site.folder / "tls.crt")
    kubeflow = kfp.Client(PIPELINES, existing_token=site.sign(), ssl_ca_cert=trust)
    yield "Kubeflow's client gets through", kubeflow.list_runs() is not None
    yield "the ledger asks for its token", ask(site, f"{LEDGER}/v1/labels", "POST") == "401"
    yield "its metrics are not exposed", ask(site, f"{LEDGER}/metrics") == "404"
    plain = ask(site, MODEL.replace("https:", "http:"), "POST")
    yield "no prediction is asked without TLS", plain in {"403", "404"}


def ask(site: Any, url: str, method: str = "GET") -> str:
    """Return the response status, or the reason why there was no response."""
    with site.open_client() as client:
        try:
            return str(client.request(method, url).status_code)
        except httpx.TransportError as error:
            return str(error)


def becomes(check: Callable[[], bool]) -> bool:
    """Return whether a condition holds once the controller has caught up."""
    with suppress(AssertionError):
        waiting.eventually(check, 30, 0.2)
    return check()


if __name__ == "__main__":
    sys.exit(main())
