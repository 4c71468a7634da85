"""A company's own systems around the node: assigned user IDs, MLflow and a standby database."""

import json
import ssl
import subprocess
import sys
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx

from support.eventually import eventually
from support.serving.process import free_ports
from support.stack.add_ons import running
from support.stack.image_pod import kubectl
from support.stack.installation import NAMESPACE, Stack

ASSIGNED_ID = 1_000_680_000
STANDBY = "standby"
_QUIET_MLFLOW = {
    "MLFLOW_DISABLE_TELEMETRY": "true",
    "MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false",
}


class _Handler(BaseHTTPRequestHandler):
    def read_body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("content-length", 0)))

    def respond(self, status: int, body: bytes, kind: str, *, is_cut: bool = False) -> None:
        self.send_response(status)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2] if is_cut else body)

    def log_message(self, *_: object) -> None:
        """Log nothing."""


def find_machine(stack: Stack) -> str:
    """The address at which the node reaches this machine."""
    return f"{stack.find_host().rpartition('.')[0]}.1"


@contextmanager
def _serving(server: ThreadingHTTPServer) -> Iterator[str]:
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with server:
        try:
            yield "{}:{}".format(*server.server_address)
        finally:
            server.shutdown()


class _Admission(_Handler):
    """Does what OpenShift's `restricted-v2` does about IDs."""

    def do_POST(self) -> None:
        review = json.loads(self.read_body())
        request = review.pop("request")
        spec = request["object"]["spec"]
        parts = (spec, *spec["containers"], *spec.get("initContainers", ()))
        fixed = {key for one in parts for key in one.get("securityContext", ())}
        fixed &= {"runAsUser", "fsGroup"}
        ids = {"runAsUser": ASSIGNED_ID, "runAsGroup": 0, "fsGroup": ASSIGNED_ID}
        value = spec.get("securityContext", {}) | ids
        patch = [{"op": "add", "path": "/spec/securityContext", "value": value}]
        response = {
            "patchType": "JSONPatch",
            "patch": b64encode(json.dumps(patch).encode()).decode(),
        }
        if fixed:
            response = {"status": {"message": f"the Pod sets {sorted(fixed)}"}}
        review["response"] = {"uid": request["uid"], "allowed": not fixed, **response}
        self.respond(200, json.dumps(review).encode(), "application/json")


@contextmanager
def assigning_ids(stack: Stack, folder: Path) -> Iterator[None]:
    """Give each new Pod of the namespace a user ID that no image knows, and refuse its own."""
    host, key, certificate = find_machine(stack), folder / "tls.key", folder / "tls.crt"
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=ids"]
    options = ["-addext", f"subjectAltName=IP:{host}", "-keyout", key, "-out", certificate]
    subprocess.run([*command, *options], capture_output=True, check=True)
    server = ThreadingHTTPServer((host, 0), _Admission)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    with _serving(server) as address:
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
        webhook = {
            "name": "ids.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}},
            "rules": [rule | {"operations": ["CREATE"]}],
            "clientConfig": {
                "url": f"https://{address}",
                "caBundle": b64encode(certificate.read_bytes()).decode(),
            },
        }
        kind = "MutatingWebhookConfiguration"
        head = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind}
        stack.apply(head | {"metadata": {"name": "ids"}, "webhooks": [webhook]})
        try:
            yield
        finally:
            kubectl("delete", kind, "ids")


@dataclass(kw_only=True)
class Mlflow:
    """A proxy in front of `mlflow server`. Its fields may be changed."""

    url: str = ""
    token: str
    cuts_downloads: bool = False


@contextmanager
def hosting_mlflow(stack: Stack, folder: Path, token: str) -> Iterator[Mlflow]:
    """Run `mlflow server` with its default stores, behind a proxy that requires a bearer token."""
    (port,), proxy = free_ports(1), Mlflow(token=token)

    class Forwarder(_Handler):
        def forward(self) -> None:
            body = self.read_body()
            if self.headers["authorization"] != f"Bearer {proxy.token}":
                return self.respond(401, b"the token has expired", "text/plain")
            headers = {"content-type": self.headers.get("content-type", "application/json")}
            got = mlflow.request(self.command, self.path, content=body, headers=headers)
            is_cut = proxy.cuts_downloads and self.path.endswith("/model.pkl")
            kind = got.headers.get("content-type", "")
            return self.respond(got.status_code, got.content, kind, is_cut=is_cut)

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward  # noqa: N815

    def is_up() -> bool:
        try:
            return mlflow.get("/health").is_success
        except httpx.TransportError:
            return False

    program = str(Path(sys.executable).with_name("mlflow"))
    command = ("/usr/bin/env", f"--chdir={folder}", program, "server", f"--port={port}")
    with (
        running("mlflow", *command, "--workers=1", env=_QUIET_MLFLOW),
        httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, trust_env=False) as mlflow,
        _serving(ThreadingHTTPServer((find_machine(stack), 0), Forwarder)) as address,
    ):
        eventually(is_up, within=240, every=1.0)
        proxy.url = f"http://{address}"
        yield proxy


def start_standby(stack: Stack) -> None:
    """Start a synchronous standby of the bundled PostgreSQL, in the Pod `STANDBY`."""
    name, primary = "sluice-postgresql", stack.get("pod", stack.database)
    rules = stack.get("configmap", name)["data"]["pg_hba.conf"] + "\nhost replication all all trust"
    patch = json.dumps({"data": {"pg_hba.conf": rules}})
    kubectl("patch", "configmap", name, "-n", NAMESPACE, "--patch", patch)
    kubectl(
        "annotate", "pod", stack.database, "-n", NAMESPACE, "files=new"
    )  # refreshes its volumes
    has_rule = "SELECT pg_reload_conf() FROM pg_hba_file_rules WHERE database = '{replication}'"
    eventually(lambda: stack.query_ledger(has_rule), within=120, every=1.0)
    (server,) = primary["spec"]["containers"]
    copy = f"/usr/lib/postgresql/15/bin/pg_basebackup -h {primary['status']['podIP']} -U postgres"
    script = f'{copy} -D "$PGDATA" --checkpoint=fast --write-recovery-conf; {server["command"][2]}'
    volumes = [
        {"name": "data", "emptyDir": {}} if one["name"] == "data" else one
        for one in primary["spec"]["volumes"]
    ]
    spec = {
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [server | {"command": ["sh", "-ec", script, "postgres"], "resources": {}}],
        "volumes": volumes,
    }
    metadata = {"name": STANDBY, "labels": {"app": STANDBY}}
    stack.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    kubectl("wait", "pod", STANDBY, "-n", NAMESPACE, "--for=condition=Ready", "--timeout=3m")
    stack.query_ledger("ALTER SYSTEM SET synchronous_standby_names = '*'")
    stack.query_ledger("SELECT pg_reload_conf()")
    states = "SELECT sync_state FROM pg_stat_replication"
    eventually(lambda: stack.query_ledger(states) == ["sync"], within=60, every=1.0)


def lose_primary(stack: Stack) -> None:
    """Kill the primary, and point its Service at the standby, which is still read-only."""
    name, selector = "sluice-postgresql", {"path": "/spec/selector", "value": {"app": STANDBY}}
    patch = json.dumps([{"op": "replace", **selector}])
    kubectl("patch", "service", name, "-n", NAMESPACE, "--type=json", "--patch", patch)
    kubectl("delete", "statefulset", name, "-n", NAMESPACE, "--cascade=orphan")
    stack.kill(stack.database)
    stack.database = STANDBY
