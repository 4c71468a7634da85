"""An API server that only returns canned responses, one for each path.

It covers what a real one cannot simulate: old versions, services behind a proxy, clock skew.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from urllib.parse import unquote, urlsplit

import httpx
from kubernetes.client import Configuration
from sluice.services.doctor.checks import run_checks
from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Doctor
from sluice.services.doctor.reader import Reader
from sluice.services.doctor.result import CheckResult
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_kube.client import KubernetesClient

Answers = Mapping[str, Any]
"""By path: a body to return with 200, or a pair of status and body. Other paths return 404.

A path with a query overrides the one without.
For a POST, it is a function that returns either for the body of the request.
"""
NAMESPACED = "/api/v1/namespaces/sluice"
PUBLIC_NAME = "kubernetes.example.org:6443"
APPS = "/apis/apps/v1/namespaces/sluice"
NO_WORKLOADS: Answers = {
    f"{APPS}/deployments": {"items": []},
    f"{APPS}/statefulsets": {"items": []},
    "/apis/batch/v1/namespaces/sluice/cronjobs": {"items": []},
    "/apis/batch/v1/namespaces/sluice/jobs": {"items": []},
}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        assert isinstance(self.server, _Server)
        for prefix, url in self.server.behind.items():
            if self.path.startswith(prefix):
                self._pass_on(url + self.path.removeprefix(prefix))
                return
        general = self.server.answers.get(urlsplit(self.path).path, _NO_PATH)
        self._respond(self.server.answers.get(unquote(self.path), general))

    def do_POST(self) -> None:
        assert isinstance(self.server, _Server)
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self._respond(self.server.answers.get(self.path, lambda _: _NO_PATH)(body))

    def _respond(self, given: Any) -> None:
        code, body = given if isinstance(given, tuple) else (200, given)
        text = body if isinstance(body, str) else json.dumps(body)
        self.send_response(code)
        self.end_headers()
        self.wfile.write(text.encode())

    def _pass_on(self, url: str) -> None:
        """Forward like the API server's proxy: with its public Host, and without credentials."""
        headers = {name: text for name, text in self.headers.items() if name.startswith("X-")}
        headers["Host"] = PUBLIC_NAME
        answer = httpx.get(url, headers=headers, timeout=10, trust_env=False)
        self.send_response(answer.status_code)
        self.end_headers()
        self.wfile.write(answer.content)

    def log_message(self, *_: Any) -> None:
        """Suppress logging."""


class _Server(ThreadingHTTPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, answers: Answers, behind: Mapping[str, str]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.answers = answers
        self.behind = behind


@contextmanager
def site_of(answers: Answers, behind: Mapping[str, str] | None = None) -> Iterator[Doctor]:
    """A site whose API server returns these responses, and proxies requests below some paths."""
    server = _Server(
        {"/version": {"gitVersion": "v1.99.0"}, **NO_WORKLOADS, **answers}, behind or {}
    )
    thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
    thread.start()
    try:
        yield site_at(f"http://127.0.0.1:{server.server_port}")
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def results_of(group: str, site: Doctor) -> list[CheckResult]:
    """The results of the checks that `--only GROUP` selects."""
    return list(run_checks(site, [Group(group)]))


def examine(group: str, answers: Answers) -> list[CheckResult]:
    """The results of one group of checks, at a site whose API server returns these responses."""
    with site_of(answers) as site:
        return results_of(group, site)


def listing(*items: Any) -> dict[str, Any]:
    """The response to a request for a list."""
    return {"items": list(items)}


def site_at(host: str) -> Doctor:
    """A site that is configured with this API server address."""
    return Doctor(
        Reader(KubernetesClient(Configuration(host=host))),
        SuggestedCommands(namespace="sluice", release="sluice"),
    )


def refused(message: str, code: int = 404) -> dict[str, Any]:
    """A rejection in the API server's own format."""
    return {"kind": "Status", "status": "Failure", "message": message, "code": code}


_NO_PATH = (404, refused("no such path"))
FORBIDDEN = (403, refused("forbidden", 403))


def operator_deployment(**settings: str) -> dict[str, Any]:
    """The operator's Deployment, with these settings."""
    env = [{"name": f"SLUICE_{name.upper()}", "value": value} for name, value in settings.items()]
    labels = {"app.kubernetes.io/name": "operator", "app.kubernetes.io/instance": "sluice"}
    container = {"name": "operator", "image": "sluice-operator:0.1.0", "env": env}
    pod = {"serviceAccountName": "sluice-operator", "containers": [container]}
    return {
        "metadata": {"name": "sluice-operator", "namespace": "sluice", "labels": labels},
        "spec": {"replicas": 1, "template": {"spec": pod}},
    }
