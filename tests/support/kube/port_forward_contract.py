"""What `PortForward` must do, on the test double and on a real node.

A test module subclasses `PortForwardContract`, and provides the fixture `site`.
"""

import random
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Protocol

import pytest
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError
from sluice_kube.login import login
from sluice_kube.port_forward import PortForward
from sluice_kube.resources import Object

from support.eventually import eventually

ECHO, NAME, NUMBERS, CLOSED, SLOW = 7000, 7001, 7002, 7003, 7004
"""A Pod echoes its input, sends its name, sends the numbers up to `COUNT`, refuses, or echoes its
input after `SLOW_SECONDS`."""
COUNT, SLOW_SECONDS = 1_000_000, 3
LABELS = {"app": "forwarded"}
CONTAINER_PORTS = [{"name": "echo", "containerPort": ECHO}]
SERVICE_PORTS = [
    {"name": "echo", "port": 80, "targetPort": "echo"},
    *({"name": f"p{port}", "port": port} for port in (NAME, NUMBERS, CLOSED, SLOW)),
]
MEMBER, VIEWER = "member", "viewer"
"""Both users may list Pods, but only the member may forward ports."""
_TIMEOUT_SECONDS = 60


class Site(Protocol):
    """A namespace with a Service and one ready Pod."""

    service: Object
    pod: str

    def kubeconfig(self, user: str, *, impersonated: bool = False) -> Path:
        """Return the user's own login, or that of an administrator who impersonates the user."""

    def remove_pod(self) -> None:
        """Delete the Pod."""

    def start_pod(self) -> None:
        """Start a Pod with a new name, and wait until it is ready."""


@contextmanager
def forward(
    site: Site, port: int, user: str = MEMBER, *, impersonated: bool = False
) -> Iterator[int]:
    """Forward a port of the Service, and yield the local port."""
    api = KubernetesClient(login(site.kubeconfig(user, impersonated=impersonated)))
    with closing(PortForward(api, site.service, port)) as forwarded:
        yield forwarded.port


def connect(port: int) -> socket.socket:
    """Connect to a local port."""
    return socket.create_connection(("127.0.0.1", port), _TIMEOUT_SECONDS)


def receive(connection: socket.socket, size: int = -1) -> bytes:
    """Read a number of bytes, or until the connection ends."""
    with connection.makefile("rb") as stream:
        return stream.read(size)


def download(port: int) -> bytes:
    """Return everything that the server sends."""
    with connect(port) as connection:
        return receive(connection)


def exchange(connection: socket.socket, content: bytes) -> bytes:
    """Send the content while reading a response of the same size."""
    with ThreadPoolExecutor(1) as sender:
        sent = sender.submit(connection.sendall, content)
        received = receive(connection, len(content))
        sent.result()
    return received


def echo(port: int, content: bytes) -> bytes:
    """Exchange the content on a new connection."""
    with connect(port) as connection:
        return exchange(connection, content)


class PortForwardContract:
    """The test cases."""

    def test_a_large_body_passes_in_both_directions_at_once(self, site: Site) -> None:
        content = random.Random(1).randbytes(24 << 20)  # more than all socket buffers hold
        with forward(site, 80) as port:
            is_same = echo(port, content) == content
        assert is_same

    def test_a_download_is_complete_when_the_pod_closes_the_connection(self, site: Site) -> None:
        with forward(site, NUMBERS) as port:
            lines = download(port).splitlines()
        assert (len(lines), lines[0], lines[-1]) == (COUNT, b"1", b"%d" % COUNT)

    def test_concurrent_connections_are_kept_apart(self, site: Site) -> None:
        contents = [random.Random(seed).randbytes(100_000) for seed in range(8)]
        with forward(site, 80) as port, ExitStack() as stack, ThreadPoolExecutor(8) as clients:
            # The node's echo server has a backlog of two, so each connection waits to be accepted.
            connections = []
            for _ in range(len(contents) + 1):
                connections.append(stack.enter_context(connect(port)))
                assert exchange(connections[-1], b"accepted") == b"accepted"
            idle, *busy = connections
            echoed = list(clients.map(exchange, busy, contents))
            assert exchange(idle, b"still open") == b"still open"
        is_same = echoed == contents
        assert is_same, [len(content) for content in echoed]

    def test_a_client_that_has_stopped_sending_receives_its_response(self, site: Site) -> None:
        with forward(site, 80) as port, connect(port) as connection:
            connection.sendall(b"\x00")
            assert receive(connection, 1) == b"\x00"
            connection.sendall(b"\x01last")
            connection.shutdown(socket.SHUT_WR)
            assert receive(connection, 5) == b"\x01last"

    def test_a_client_that_has_stopped_sending_receives_a_slow_response(self, site: Site) -> None:
        with forward(site, SLOW) as port, connect(port) as connection:
            connection.sendall(b"request")
            connection.shutdown(socket.SHUT_WR)
            assert receive(connection, 7) == b"request"

    def test_a_cancelled_download_does_not_affect_the_next(self, site: Site) -> None:
        with forward(site, NUMBERS) as port:
            for _ in range(2):
                with connect(port) as connection:
                    assert receive(connection, 4) == b"1\n2\n"

    def test_a_refused_port_ends_the_connection_with_a_warning(
        self, site: Site, caplog: pytest.LogCaptureFixture
    ) -> None:
        with forward(site, CLOSED) as port:
            assert download(port) == b""
            eventually(lambda: "connection refused" in caplog.text)
        assert site.service["metadata"]["name"] in caplog.text

    def test_a_port_that_the_service_lacks_is_refused(self, site: Site) -> None:
        with pytest.raises(ClusterError) as raised, forward(site, 81):
            pass
        assert raised.value.code == "ServicePortNotFound"

    def test_closing_ends_the_listener_and_its_connections(self, site: Site) -> None:
        with forward(site, 80) as port:
            connection = connect(port)
            connection.sendall(b"a")
            assert receive(connection, 1) == b"a"
        with connection:
            assert receive(connection) == b""
        with pytest.raises(ConnectionRefusedError):
            connect(port)

    @pytest.mark.parametrize("impersonated", [False, True])
    def test_a_missing_permission_is_reported_before_listening(
        self, site: Site, impersonated: bool
    ) -> None:
        with (
            pytest.raises(ClusterError, match="pods/portforward") as raised,
            forward(site, 80, VIEWER, impersonated=impersonated),
        ):
            pass
        assert (raised.value.code, VIEWER in str(raised.value)) == ("Forbidden", True)

    def test_an_impersonated_user_with_the_permission_can_forward(self, site: Site) -> None:
        with forward(site, 80, impersonated=True) as port:
            assert echo(port, b"hello") == b"hello"

    def test_new_connections_reach_the_pod_that_replaces_the_first(self, site: Site) -> None:
        with forward(site, NAME) as port:
            first = download(port).decode().strip()
            site.remove_pod()
            assert download(port) == b""
            with pytest.raises(ClusterError) as raised, forward(site, NAME):
                pass
            site.start_pod()
            second = download(port).decode().strip()
        assert raised.value.code == "NoReadyPod"
        assert first != second == site.pod
