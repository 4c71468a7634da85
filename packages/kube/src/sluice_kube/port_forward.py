"""Forward a loopback port to a Service, like `kubectl port-forward`.

Each connection gets its own WebSocket to a Pod, so one failed connection does not affect others.
"""

import logging
import socket
import ssl
from collections.abc import Sequence
from contextlib import closing, suppress
from selectors import EVENT_READ, EVENT_WRITE, DefaultSelector
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

from typing_extensions import override
from websocket import ABNF, WebSocket, WebSocketException

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError, NotFoundError, UnavailableError
from sluice_kube.resources import POD, Object, format_selector, has_condition, name_of, namespace_of

LOG = logging.getLogger(__name__)
_STOP_SECONDS = 0.05

LINGER_SECONDS = 30.0
"""How long the Pod may be silent after the client has stopped sending. A client that waits for a
slow response looks like one that has left, and waiting for that one costs only an idle thread."""
_DATA, _ERROR = b"\x00", b"\x01"
_BLOCK_BYTES = 1 << 18
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class PortForward:
    """A listener on 127.0.0.1. If its Pod goes away, new connections go to another ready Pod."""

    def __init__(
        self, api: KubernetesClient, service: Object, port: int, *, local_port: int = 0
    ) -> None:
        """Check that a Pod can be reached, and start listening.

        Raises:
            ClusterError: The Service has no such port or no ready Pod, or a permission is missing.
            OSError: The local port is taken.
        """
        self._api, self._service = api, service
        self._name = f"Service {namespace_of(service)}/{name_of(service)}"
        self._target_port = _find_target_port(service, port)
        self._pod = ""
        self._clients: set[socket.socket] = set()
        self._connect().shutdown()  # type: ignore[no-untyped-call]  # the library omits its type
        self._server = _Server(("127.0.0.1", local_port), _Handler)
        self._server.forward = self
        Thread(target=self._server.serve_forever, args=(_STOP_SECONDS,), daemon=True).start()

    @property
    def port(self) -> int:
        """The local port."""
        return int(self._server.server_address[1])

    def close(self) -> None:
        """Stop listening, and end the open connections."""
        self._server.shutdown()
        self._server.server_close()
        for client in self._clients.copy():
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def relay(self, client: socket.socket) -> None:
        """Copy data between a client and the Pod until either side closes the connection."""
        self._clients.add(client)
        try:
            problem = Tunnel(client, self._connect()).run()
        except ClusterError as error:
            LOG.warning("cannot forward a connection to %s: %s", self._name, error)
        else:
            # The node also reports connections that a server resets after its response.
            level = logging.WARNING if "connection refused" in problem else logging.DEBUG
            LOG.log(level, "a connection to %s ended: %s", self._name, problem or "no error")
        finally:
            self._clients.discard(client)

    def _connect(self) -> WebSocket:
        """Connect to the Pod of the last connection if possible, or else to any ready Pod."""
        pods = self._list_pods()
        ready = sorted(filter(_is_ready, pods), key=lambda pod: name_of(pod) != self._pod)
        if not ready:
            raise UnavailableError(
                f"{self._name} has no ready Pod ({_describe_pods(pods)})", code="NoReadyPod"
            )
        for pod in ready[:-1]:
            with suppress(NotFoundError, UnavailableError):  # the Pod or its node has just gone
                return self._open(pod)
        return self._open(ready[-1])

    def _open(self, pod: Object) -> WebSocket:
        ports = (port for one in pod["spec"]["containers"] for port in one.get("ports", ()))
        named = {port.get("name"): port["containerPort"] for port in ports}
        number = named.get(self._target_port, self._target_port)
        if isinstance(number, str):
            raise ClusterError(
                f"{self._name} targets the port {number}, but Pod {name_of(pod)} has no port with"
                " this name",
                hint="correct the Service's targetPort",
                code="ServicePortNotFound",
            )
        websocket = self._api.open_tunnel(namespace_of(pod), name_of(pod), str(number))
        self._pod = name_of(pod)
        return websocket

    def _list_pods(self) -> Sequence[Object]:
        labels = self._service["spec"].get("selector")
        if not labels:
            raise ClusterError(
                f"{self._name} selects no Pods, so its port cannot be forwarded",
                hint="specify the URL of the server behind it instead",
                code="ServiceWithoutSelector",
            )
        selector = format_selector(labels)
        return self._api.list(POD, namespace_of(self._service), selector=selector)


class _Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128
    forward: PortForward


class _Handler(BaseRequestHandler):
    server: _Server

    @override
    def handle(self) -> None:
        self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.server.forward.relay(self.request)


def _find_target_port(service: Object, port: int) -> int | str:
    for one in service["spec"].get("ports", ()):
        if one["port"] == port:
            target: int | str = one.get("targetPort", port)
            return target
    raise ClusterError(
        f"Service {namespace_of(service)}/{name_of(service)} has no port {port}",
        code="ServicePortNotFound",
    )


def _is_ready(pod: Object) -> bool:
    return has_condition(pod, "Ready") and not pod["metadata"].get("deletionTimestamp")


def _describe_pods(pods: Sequence[Object]) -> str:
    """Describe the state of the first Pod, as the STATUS column of kubectl does."""
    if not pods:
        return "it has no Pods"
    status = pods[0].get("status", {})
    containers = (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ()))
    reasons = (one.get("state", {}).get("waiting", {}).get("reason") for one in containers)
    state = next(filter(None, reasons), status.get("phase", "Pending"))
    if pods[0]["metadata"].get("deletionTimestamp"):
        state = "Terminating"
    return f"{name_of(pods[0])}: {'not ready' if state == 'Running' else state}"


class Tunnel:
    """One forwarded connection.

    A TLS socket is not thread-safe, so one thread copies both directions. It never blocks on a
    write, because the other side may be waiting for its own data to be read.

    A message starts with a channel number: 0 for data and 1 for errors. The first message of each
    channel only repeats the port. The protocol cannot close a single direction.

    Source: k8s.io/kubelet pkg/cri/streaming/portforward/websocket.go
    """

    def __init__(self, client: socket.socket, websocket: WebSocket) -> None:
        assert websocket.sock is not None
        self._client, self._remote, self._frames = client, websocket.sock, websocket.frame_buffer
        self._to_client, self._to_pod = bytearray(), bytearray()
        self._is_client_sending = self._is_pod_sending = True
        self._started: set[bytes] = set()
        self._channel = _DATA
        self._error = b""

    def run(self) -> str:
        """Copy until the connection ends, and return the node's error message, if there is one."""
        with closing(self._remote), suppress(OSError):  # an error means that the client is gone
            self._client.settimeout(0)
            self._remote.settimeout(0)
            while (self._is_pod_sending or self._to_client) and self._wait():
                self._read_client()
                self._write_pod()
                self._read_pod()
                _write(self._client, self._to_client)
        return self._error.decode(errors="replace")

    def _wait(self) -> bool:
        """Wait until data can be copied. Return False if the client is done and the Pod is idle."""
        reads_client = self._is_client_sending and not self._to_pod
        reads_pod = self._is_pod_sending and not self._to_client
        if reads_pod and isinstance(self._remote, ssl.SSLSocket) and self._remote.pending():
            return True
        wanted = {
            self._client: EVENT_READ * reads_client | EVENT_WRITE * bool(self._to_client),
            self._remote: EVENT_READ * reads_pod | EVENT_WRITE * bool(self._to_pod),
        }
        is_active = self._is_client_sending or self._to_client or self._to_pod
        with closing(DefaultSelector()) as selector:
            for one in filter(wanted.__getitem__, wanted):
                selector.register(one, wanted[one])
            return bool(selector.select(None if is_active else LINGER_SECONDS))

    def _read_client(self) -> None:
        if self._to_pod or not self._is_client_sending:
            return
        with suppress(BlockingIOError):
            if block := self._client.recv(_BLOCK_BYTES):
                self._queue(_DATA + block, ABNF.OPCODE_BINARY)
            self._is_client_sending = bool(block)

    def _write_pod(self) -> None:
        try:
            _write(self._remote, self._to_pod)
        except OSError:  # the Pod may have responded before it closed the connection
            self._to_pod.clear()

    def _read_pod(self) -> None:
        try:
            while self._is_pod_sending and len(self._to_client) < _BLOCK_BYTES:
                self._receive(self._frames.recv_frame())  # resumes a partly read frame
        except _WOULD_BLOCK:
            return
        except (OSError, WebSocketException):
            self._is_pod_sending = False
            self._to_pod.clear()  # the library has closed the socket

    def _receive(self, frame: ABNF) -> None:
        content = frame.data
        assert isinstance(content, bytes)
        match frame.opcode:
            case ABNF.OPCODE_CLOSE:
                self._is_pod_sending = False
            case ABNF.OPCODE_PING:
                self._queue(content, ABNF.OPCODE_PONG)
            case ABNF.OPCODE_CONT:
                self._deliver(content)
            case ABNF.OPCODE_BINARY if content:
                self._channel = content[:1]
                if self._channel in self._started:
                    self._deliver(content[1:])
                self._started.add(self._channel)

    def _deliver(self, content: bytes) -> None:
        if self._channel == _ERROR:
            self._error, self._is_pod_sending = content, False
        else:
            self._to_client += content

    def _queue(self, content: bytes, opcode: int) -> None:
        self._to_pod += ABNF.create_frame(content, opcode).format()


def _write(target: socket.socket, waiting: bytearray) -> None:
    if waiting:
        with suppress(*_WOULD_BLOCK):
            del waiting[: target.send(bytes(waiting))]
