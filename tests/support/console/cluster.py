"""The console as the chart installs it: its own process, behind the real Envoy and a login.

The API server trusts the test provider. Names under example.com lead to loopback.
"""

import select
import socket
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import urlsplit

import httpx
from playwright.sync_api import Browser, Page
from sluice_core.local.process import Process
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import Kind

from support.charts.helm import Object, named, rendered
from support.console.browser import open_page
from support.console.client import ConsoleClient
from support.eventually import eventually
from support.gateway.front_site import (
    PROVIDER,
    Site,
    build_values,
    running_controller,
    running_proxy,
    serving_echo,
)
from support.gateway.identity_provider import ISSUER
from support.gateway.login_provider import CLIENT_ID
from support.kube.control_plane import ControlPlane
from support.kube.control_plane_identity import Authority
from support.serving.process import free_ports

HOST = "console.example.com"
ADDRESS = f"https://{HOST}"
VALUES = (f'front.hosts.console="{HOST}"',)
_RBAC = "rbac.authorization.k8s.io"
_OTHER_HOSTS = ("mlflow", "pipelines", "ledger", "predictions")


def build_rbac_kind(kind: str) -> Kind:
    is_namespaced = not kind.startswith("Cluster")
    plural = f"{kind.lower()}s"
    return Kind(group=_RBAC, version="v1", kind=kind, plural=plural, namespaced=is_namespaced)


def grant(plane: ControlPlane, user: str, role: str, namespace: str = "") -> None:
    """Bind a ClusterRole to a user, in a namespace or everywhere, and wait until it applies."""
    api = KubernetesClient(login(plane.kubeconfig))
    binding = {
        "metadata": {"name": f"{role}-{user}", "namespace": namespace},
        "roleRef": {"apiGroup": _RBAC, "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": _RBAC, "kind": "User", "name": user}],
    }
    api.post(build_rbac_kind("RoleBinding" if namespace else "ClusterRoleBinding"), binding)
    rule = (api.get(build_rbac_kind("ClusterRole"), "", role) or {})["rules"][-1]
    resource, _, subresource = rule["resources"][0].partition("/")
    kind = Kind(group=rule["apiGroups"][0], version="", kind="", plural=resource)
    asked = (rule["verbs"][0], kind, namespace, subresource, rule.get("resourceNames", [""])[0])
    own = api.with_credentials([("Impersonate-User", user)])
    eventually(lambda: own.allowed(*asked), within=30)


@dataclass(frozen=True, slots=True, kw_only=True)
class ConsoleSite:
    """A running console. Users are named by their email address, as the API server names them."""

    front: Site
    process: Process
    port: int
    """The console's own port, which only the front can reach in a cluster."""
    proxy: str
    """The proxy through which a browser reaches the test hosts."""

    @contextmanager
    def log_in(self, user: str, **claims: Any) -> Iterator[ConsoleClient]:
        """Yield an HTTP client that has completed the login."""
        self._choose_user(user, claims)
        with ConsoleClient(
            base_url=ADDRESS,
            headers={"accept": "text/html"},
            verify=self.front.build_trust(),
            follow_redirects=True,
            timeout=60,
            trust_env=False,
        ) as client:
            client.get("/static/icon.svg").raise_for_status()
            yield client

    def open_page(
        self, browser: Browser, user: str, path: str = "/", **claims: Any
    ) -> AbstractContextManager[Page]:
        """Log in with a new browser profile, like `support.console.browser.open_page`."""
        self._choose_user(user, claims)
        options = {"proxy": {"server": self.proxy}, "ignore_https_errors": True}
        return open_page(browser, ADDRESS + path, also=(ISSUER,), **options)

    def read_logs(self) -> str:
        """Return the logs of the console and of the front."""
        return "".join((self.front.folder / f"{n}.log").read_text() for n in ("console", "envoy"))

    def _choose_user(self, user: str, claims: Mapping[str, Any]) -> None:
        self.front.provider.claims = {"email": user, "groups": ["data-science"], **claims}


@contextmanager
def running_console(
    plane: ControlPlane,
    folder: Path,
    *sets: str,
    variables: Mapping[str, str] = {},
    ledger_token: str = "",
) -> Iterator[ConsoleSite]:
    """Run the console and the front. Install the CRDs and roles, and call `grant`, yourself.

    Args:
        plane: The cluster.
        folder: Where to keep files and logs.
        sets: Helm values, in the format of `--set-json`.
        variables: The Pod's addresses, such as SLUICE_CONSOLE_LEDGER and MLFLOW_TRACKING_URI.
        ledger_token: The content of the mounted Secret.
    """
    (port,) = free_ports(1)
    with ExitStack() as stack:
        services = dict.fromkeys(_OTHER_HOSTS, stack.enter_context(serving_echo()))
        front = stack.enter_context(
            running_proxy(folder, services | {"console": port}, *VALUES, *sets)
        )
        stack.enter_context(_trusting(plane, front))
        if ledger_token:
            (folder / "ledger-token").write_text(ledger_token)
        given = prepare_pod(plane, front.objects, folder, port) | dict(variables)
        words = [f"{name}={value}" for name, value in given.items()]
        command = ["/usr/bin/env", *words, sys.executable, "-m", "sluice_console"]
        process = Process(command, folder / "console.log")
        stack.callback(process.close)
        stack.enter_context(running_controller(front))
        proxy = stack.enter_context(_serving_proxy())
        eventually(lambda: process.ended() or _is_ok(f"http://127.0.0.1:{port}/healthz"), 120)
        assert not process.ended(), (folder / "console.log").read_text()
        api = KubernetesClient(login(plane.kubeconfig))
        review = {"spec": {"token": front.sign()}}
        path = "/apis/authentication.k8s.io/v1/tokenreviews"
        eventually(lambda: b'"username"' in api.request("POST", path, body=review).body, 120, 0.25)
        yield ConsoleSite(front=front, process=process, port=port, proxy=proxy)


def render_console(*sets: str, namespace: str = "sluice") -> tuple[Object, ...]:
    """Return the objects of the example with the console's host."""
    return rendered(build_values(*VALUES, *sets), namespace)


def read_variables(objects: Sequence[Object]) -> dict[str, Any]:
    """Return the value of each of the console's variables, or else its `secretKeyRef`."""
    pod = named(objects, "Deployment", "sluice-console")["spec"]["template"]["spec"]
    return {
        one["name"]: one.get("value") or one["valueFrom"]["secretKeyRef"]
        for one in pod["containers"][0]["env"]
    }


def prepare_pod(
    plane: ControlPlane, objects: Sequence[Object], folder: Path, port: int
) -> dict[str, str]:
    """Create the chart's ServiceAccount and role, and return the variables without cluster URLs."""
    account = folder / "account"
    account.mkdir()
    (account / "ca.crt").write_bytes((plane.folder / "ca.crt").read_bytes())
    with plane.client() as client:
        own = named(objects, "ServiceAccount", "sluice-console")
        home = own["metadata"]["namespace"]
        client.post("/api/v1/namespaces", json={"metadata": {"name": home}})  # it may exist
        accounts = f"/api/v1/namespaces/{home}/serviceaccounts"
        client.post(accounts, json=own).raise_for_status()
        for one in objects:
            if one["metadata"]["name"] == f"{home}-sluice-console":
                path = f"/apis/{_RBAC}/v1/{build_rbac_kind(one['kind']).plural}"
                client.post(path, json=one).raise_for_status()
        issued = client.post(f"{accounts}/sluice-console/token", json={"spec": {}})
        (account / "token").write_text(issued.raise_for_status().json()["status"]["token"])
    settings = {
        name: value
        for name, value in read_variables(objects).items()
        if name.startswith(("SLUICE_CONSOLE_", "MLFLOW_HTTP_", "OMP_"))
    }
    return settings | {
        "KUBERNETES_SERVICE_HOST": "127.0.0.1",
        "KUBERNETES_SERVICE_PORT": str(urlsplit(plane.url).port),
        "SLUICE_CONSOLE_ACCOUNT": str(account),
        "SLUICE_CONSOLE_BIND": "127.0.0.1",
        "SLUICE_CONSOLE_PORT": str(port),
        "SLUICE_CONSOLE_LEDGER": "",
        "SLUICE_CONSOLE_LEDGER_TOKEN_FILE": str(folder / "ledger-token"),
        "SLUICE_CONSOLE_FEATURE_STORE": "",
    }


@contextmanager
def _trusting(plane: ControlPlane, front: Site) -> Iterator[None]:
    authority = Authority.fresh()
    files = authority.server("127.0.0.1").write(front.folder, "discovery")
    with front.provider.serve(*files) as keys:
        issuer = {
            "url": ISSUER,
            "discoveryURL": keys.replace("/keys", "/.well-known/openid-configuration"),
            "certificateAuthority": authority.certificate.decode(),
            "audiences": [CLIENT_ID],
        }
        mappings = {"username": {"claim": "email", "prefix": ""}}
        plane.trust_issuers({"issuer": issuer, "claimMappings": mappings})
        try:
            yield
        finally:
            plane.trust_issuers()


def _is_ok(url: str) -> bool:
    try:
        return httpx.get(url, trust_env=False).is_success
    except httpx.TransportError:
        return False


class _Tunnel(BaseHTTPRequestHandler):
    """Connects a browser to the two test hosts, which this process resolves to loopback."""

    def do_CONNECT(self) -> None:
        if self.path not in {f"{HOST}:443", f"{PROVIDER}:443"}:
            self.send_error(403)
            return
        with suppress(OSError), socket.create_connection((self.path[:-4], 443)) as server:
            self.send_response(200)
            self.end_headers()
            peers = {self.connection: server, server: self.connection}
            while block := (ready := select.select(peers, (), ())[0][0]).recv(1 << 16):
                peers[ready].sendall(block)

    def log_message(self, *_: object) -> None:
        """Suppress logging."""


@contextmanager
def _serving_proxy() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), _Tunnel) as server:
        Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
