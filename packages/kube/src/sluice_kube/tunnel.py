"""Copy data between a local socket and a WebSocket to a Pod's port.

A message starts with a channel number: 0 for data and 1 for errors. The first message of each
channel only repeats the port. The protocol cannot close a single direction.

Source: k8s.io/kubelet pkg/cri/streaming/portforward/websocket.go
"""

import socket
import ssl
from contextlib import closing, suppress
from selectors import EVENT_READ, EVENT_WRITE, DefaultSelector

from websocket import ABNF, WebSocket, WebSocketException

LINGER_SECONDS = 30.0
"""How long the Pod may be silent after the client has stopped sending. A client that waits for a
slow response looks like one that has left, and waiting for that one costs only an idle thread."""
_DATA, _ERROR = b"\x00", b"\x01"
_BLOCK_BYTES = 1 << 18
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Tunnel:
    """One forwarded connection.

    A TLS socket is not thread-safe, so one thread copies both directions. It never blocks on a
    write, because the other side may be waiting for its own data to be read.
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
