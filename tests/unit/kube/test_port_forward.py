"""The port-forward contract on the test double. tests/e2e runs it on the node."""

import threading
from contextlib import ExitStack, suppress
from itertools import count
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
from sluice_kube.resources import POD
from support.kube import port_forward_contract as contract
from support.kube.forwarding_api import ADMIN, build_pod, forwarding_api

NAMESPACE = "shop"
LINES = "\n".join(map(str, range(1, contract.COUNT + 1))).encode()


class DoubleSite:
    def __init__(self, api, servers):
        self.api, self.numbers = api, count()
        spec = {"selector": contract.LABELS, "ports": contract.SERVICE_PORTS}
        self.service = {"metadata": {"name": "forwarded", "namespace": NAMESPACE}, "spec": spec}
        programs = {
            contract.ECHO: echo,
            contract.NAME: lambda client: client.sendall(self.pod.encode()),
            contract.NUMBERS: lambda client: client.sendall(LINES),
            contract.SLOW: echo_slowly,
        }
        self.ports = {port: serve(program, servers) for port, program in programs.items()}
        api.denied[contract.VIEWER].add("pods/portforward")
        self.start_pod()

    def kubeconfig(self, user, *, impersonated=False):
        if impersonated:
            return self.api.write_kubeconfig(ADMIN, impersonate=user)
        return self.api.write_kubeconfig(user)

    def remove_pod(self):
        self.api.objects.delete(POD, NAMESPACE, self.pod)

    def start_pod(self):
        self.pod = f"forwarded-{next(self.numbers)}"
        containers = [{"ports": contract.CONTAINER_PORTS}]
        self.api.add([build_pod(self.pod, contract.LABELS, containers)], NAMESPACE)
        self.api.ports |= {(self.pod, port): local for port, local in self.ports.items()}


def echo(client):
    while block := client.recv(1 << 16):
        client.sendall(block)


def echo_slowly(client):
    threading.Event().wait(contract.SLOW_SECONDS)
    echo(client)


def serve(program, servers):
    class Handler(BaseRequestHandler):
        def handle(self):
            with suppress(ConnectionError):
                program(self.request)

    class Server(ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = 64

    server = servers.enter_context(Server(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    servers.callback(server.shutdown)
    return server.server_address[1]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as servers, forwarding_api(tmp_path_factory.mktemp("api")) as api:
        yield DoubleSite(api, servers)


class TestDouble(contract.PortForwardContract):
    pass


def test_a_proxy_in_the_environment_is_not_used_for_loopback(site, monkeypatch):
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with contract.forward(site, 80) as port:
        assert contract.echo(port, b"direct") == b"direct"
