"""A real control plane for tests: etcd and kube-apiserver on loopback, for one test run.

No controllers run, so there is no garbage collection by owner, and a deleted namespace stays
`Terminating`. Both processes exit with their parent process, even if it is killed.
"""

import json
import os
import re
import signal
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self
from urllib.parse import quote

import httpx
from sluice_base.network import accept_legacy_certificates
from sluice_core.local.process import Process
from sluice_operator.backend.local.free_ports import PortPool

from support.eventually import START_SECONDS, eventually
from support.kube.control_plane_identity import Authority, kubeconfig, signing_key
from support.tiers import require_integration

ROOT = Path(__file__).resolve().parents[3]
KUBERNETES_MODULE = ROOT / "tools" / "node" / "modules" / "kubernetes" / "go.mod"
PROGRAMS = ("etcd", "kube-apiserver", "kubectl")
ADMIN = "admin"
GO_SETTINGS = ("GOGC=400", "GOMAXPROCS=1")
"""More memory for less CPU: fewer collections, and no thread that spins in search of work."""
GO_VARIABLES = dict(setting.split("=") for setting in GO_SETTINGS)
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["RequestReceived"],
    "rules": [{"level": "Metadata"}],
}


class ControlPlaneError(Exception):
    """The control plane is unavailable. The message explains how to fix it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One request that the API server has served or rejected, from its audit log."""

    user: str
    verb: str
    group: str
    """The API group; empty for the core group and for non-resource paths."""
    resource: str
    """Includes the subresource after a slash; empty for paths such as /readyz."""
    namespace: str
    name: str
    code: int


def programs() -> Path:
    """The folder with etcd, kube-apiserver and kubectl.

    Raises:
        ControlPlaneError: One of them is missing.
    """
    require_integration("the API server")
    given = os.environ.get("KUBEBUILDER_ASSETS")
    folder = Path(given) if given else node_programs()
    for name in PROGRAMS:
        if not os.access(folder / name, os.X_OK):
            hint = (
                "KUBEBUILDER_ASSETS names that folder" if given else "make control-plane builds it"
            )
            raise ControlPlaneError(f"{folder / name} is not there: {hint}")
    return folder


def kubernetes_version() -> str:
    """The version that tools/node builds."""
    found = re.search(r"k8s\.io/kubernetes (v[\d.]+)", KUBERNETES_MODULE.read_text())
    if found is None:
        raise ControlPlaneError(f"{KUBERNETES_MODULE} requires no k8s.io/kubernetes: add it")
    return found[1]


def node_programs() -> Path:
    """Return the folder into which tools/node installs programs."""
    home = os.environ.get("SLUICE_NODE_HOME") or Path.home() / ".cache" / "sluice" / "node"
    selected = Path(home) / "state" / "kubernetes"
    version = selected.read_text() if selected.exists() else kubernetes_version()
    return Path(home) / version.rpartition(".")[0] / "bin"


class ControlPlane:
    """A running etcd and API server; `start` creates one."""

    def __init__(self, folder: Path) -> None:
        """Write its files without starting anything.

        Raises:
            ControlPlaneError: Its programs are missing.
        """
        self.folder = folder
        self._programs = programs()
        self._authority = Authority.fresh()
        # a killed API server restarts on its port, which no outgoing connection may take meanwhile
        pool = PortPool()
        self._etcd_port, self._peer_port, self._port = (pool.acquire() for _ in range(3))
        # children are killed when the forking thread exits, and tests call us from short-lived
        # threads
        self._forker = ThreadPoolExecutor(max_workers=1, thread_name_prefix="control-plane")
        self._processes: dict[str, Process] = {}
        self._forgotten_bytes = 0
        self._write()

    @classmethod
    def start(cls, folder: Path) -> Self:
        """Start a control plane with its files in the folder, and wait until it is ready.

        Raises:
            ControlPlaneError: Its programs are missing, or one of them exited.
        """
        plane = cls(folder)
        try:
            plane._launch("etcd", plane._etcd_options())
            plane.start_api_server()
        except BaseException:
            plane.stop()
            raise
        return plane

    @property
    def url(self) -> str:
        """Where the API server listens."""
        return f"https://127.0.0.1:{self._port}"

    @property
    def kubeconfig(self) -> Path:
        """The administrator's kubeconfig, which has all permissions."""
        return self.folder / f"{ADMIN}.kubeconfig"

    @property
    def api_server_pid(self) -> int:
        """Process ID of the API server, for measuring its CPU and memory."""
        return self._processes["kube-apiserver"].pid

    @property
    def etcd_pid(self) -> int:
        """Process ID of etcd."""
        return self._processes["etcd"].pid

    def stop(self) -> None:
        """Stop both processes, if they are still running."""
        for name in ("kube-apiserver", "etcd"):
            self._end(name)
        self._forker.shutdown()

    def start_api_server(self) -> None:
        """Start the API server with the same address and data, and wait until it is ready.

        Raises:
            ControlPlaneError: It exited before it was ready.
        """
        self._launch("kube-apiserver", self._api_server_options())
        self._wait_until_ready()

    def kill_api_server(self) -> None:
        """Kill the API server, so that connections are refused."""
        self._end("kube-apiserver")

    def restart_api_server(self) -> None:
        """Kill it and start it again."""
        self.kill_api_server()
        self.start_api_server()

    def freeze_api_server(self) -> None:
        """Suspend the API server. Connections stay open, but get no response."""
        os.kill(self.api_server_pid, signal.SIGSTOP)
        eventually(lambda: set(_thread_states(self.api_server_pid)) == {"T"})

    def thaw_api_server(self) -> None:
        """Resume a frozen API server."""
        os.kill(self.api_server_pid, signal.SIGCONT)

    def suspend(self) -> None:
        """Suspend both processes, which use CPU time even without requests."""
        for process in reversed(self._processes.values()):
            os.kill(process.pid, signal.SIGSTOP)

    def resume(self) -> None:
        """Resume both processes, and wait until the API server is ready."""
        for process in self._processes.values():
            os.kill(process.pid, signal.SIGCONT)
        self._wait_until_ready()

    def kubeconfig_for(self, user: str, groups: Sequence[str] = ()) -> Path:
        """A kubeconfig for a user who has no permissions until a role is bound to the name."""
        credential, name = self._authority.user(user, groups), quote(user, safe="")
        credential.write(self.folder, name)
        path = self.folder / f"{name}.kubeconfig"
        path.touch(mode=0o600)
        path.write_text(kubeconfig(self.url, self._authority, credential))
        return path

    def kubeconfig_for_service_account(self, namespace: str, name: str) -> Path:
        """A kubeconfig that authenticates as this ServiceAccount."""
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")
        return self.kubeconfig_for(f"system:serviceaccount:{namespace}:{name}", groups)

    def trust_issuers(self, *authenticators: Any) -> None:
        """Replace the OIDC issuers. The API server loads them in the background."""
        configuration = {
            "apiVersion": "apiserver.config.k8s.io/v1beta1",
            "kind": "AuthenticationConfiguration",
            "jwt": authenticators,
        }
        (self.folder / "authentication.new").write_text(json.dumps(configuration))
        (self.folder / "authentication.new").replace(self.folder / "authentication.json")

    def client(self, user: Path | None = None) -> httpx.Client:
        """An HTTP client that logs in as a kubeconfig's user; as the administrator if none."""
        return httpx.Client(
            base_url=self.url, verify=self._context(user or self.kubeconfig), timeout=10
        )

    def kubectl(
        self, *arguments: str, user: Path | None = None, stdin: str = ""
    ) -> subprocess.CompletedProcess[str]:
        """Run kubectl with these arguments. The caller must check the exit code."""
        login = ["--kubeconfig", str(user or self.kubeconfig)]
        return subprocess.run(
            [str(self._programs / "kubectl"), *login, *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
            env=os.environ | GO_VARIABLES | {"HOME": str(self.folder)},
        )

    def requests(self, user: str = "") -> Iterator[Request]:
        """Every request so far, in order; of one user if given. A watch counts when it begins."""
        seen = set()
        for line in self._read_audit_log().splitlines():
            event = json.loads(line)
            request = _request(event)
            if event["auditID"] not in seen and user in {"", request.user}:
                seen.add(event["auditID"])
                yield request

    def forget_requests(self) -> None:
        """Leave the requests made so far out of `requests`."""
        self._forgotten_bytes += len(self._read_audit_log())

    def _read_audit_log(self) -> bytes:
        """Return the new lines, except one that the API server is still writing."""
        with (self.folder / "audit.log").open("rb") as log:
            log.seek(self._forgotten_bytes)
            text = log.read()
        return text[: text.rfind(b"\n") + 1]

    def _context(self, user: Path) -> ssl.SSLContext:
        context = accept_legacy_certificates(
            ssl.create_default_context(cadata=self._authority.certificate.decode())
        )
        context.load_cert_chain(user.with_suffix(".crt"), user.with_suffix(".key"))
        return context

    def _launch(self, name: str, options: Sequence[str]) -> None:
        assert name not in self._processes, f"{name} runs already"
        command = ["/usr/bin/env", *GO_SETTINGS, str(self._programs / name), *options]
        log = self.folder / f"{name}.log"
        self._processes[name] = self._forker.submit(Process, command, log).result()

    def _end(self, name: str) -> str:
        """Stop a process if it is running, and return how it exited."""
        process = self._processes.pop(name, None)
        if process is None:
            return f"{name} did not run"
        process.close()
        return f"{name} {process.exit_reason()}"

    def _wait_until_ready(self) -> None:
        with self.client() as client:
            eventually(lambda: self._is_ready(client), within=START_SECONDS, every=0.05)

    def _is_ready(self, client: httpx.Client) -> bool:
        for name, process in list(self._processes.items()):
            if process.ended():
                raise ControlPlaneError(self._end(name))
        try:
            return client.get("/readyz").status_code == httpx.codes.OK
        except httpx.TransportError:
            return False

    def _write(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "ca.crt").write_bytes(self._authority.certificate)
        self._authority.server("127.0.0.1").write(self.folder, "server")
        (self.folder / "tokens.key").write_bytes(signing_key())
        (self.folder / "audit.policy").write_text(json.dumps(AUDIT_POLICY))
        self.trust_issuers()
        self.kubeconfig_for(ADMIN, ("system:masters",))

    def _etcd_options(self) -> list[str]:
        clients, peers = (
            f"http://127.0.0.1:{self._etcd_port}",
            f"http://127.0.0.1:{self._peer_port}",
        )
        return [
            f"--data-dir={self.folder / 'etcd'}",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
            "--unsafe-no-fsync",
            "--log-level=warn",
        ]

    def _api_server_options(self) -> list[str]:
        file = self.folder.joinpath
        return [
            f"--etcd-servers=http://127.0.0.1:{self._etcd_port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            f"--secure-port={self._port}",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--authorization-mode=RBAC",
            f"--authentication-config={file('authentication.json')}",
            f"--client-ca-file={file('ca.crt')}",
            f"--tls-cert-file={file('server.crt')}",
            f"--tls-private-key-file={file('server.key')}",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={file('tokens.key')}",
            f"--service-account-key-file={file('tokens.key')}",
            # no controller creates the ServiceAccount `default`, without which no pod is admitted
            "--disable-admission-plugins=ServiceAccount",
            "--enable-priority-and-fairness=false",
            # avoid polling etcd for metrics that are never read
            "--etcd-count-metric-poll-period=0",
            "--etcd-db-metric-poll-interval=0",
            f"--audit-policy-file={file('audit.policy')}",
            f"--audit-log-path={file('audit.log')}",
            "--audit-log-maxsize=10000",  # in MB; a rotation would hide requests
            f"--cert-dir={file('generated')}",
        ]


def _thread_states(pid: int) -> Iterator[str]:
    """The state letter of each thread. T means stopped, which each thread becomes separately.

    Source: proc_pid_stat(5).
    """
    for thread in Path(f"/proc/{pid}/task").iterdir():
        yield (thread / "stat").read_text().rpartition(")")[2].split()[0]


def _request(event: dict[str, Any]) -> Request:
    what = event.get("objectRef", {})
    names = (what.get("resource", ""), what.get("subresource", ""))
    return Request(
        user=event["user"].get("username", ""),  # empty if the login failed
        verb=event["verb"],
        group=what.get("apiGroup", ""),
        resource="/".join(filter(None, names)),
        namespace=what.get("namespace", ""),
        name=what.get("name", ""),
        code=event.get("responseStatus", {}).get("code", 0),
    )
