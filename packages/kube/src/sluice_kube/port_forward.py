"""Forward a loopback port to a Service, like `kubectl port-forward`.

Each connection gets its own WebSocket to a Pod, so one failed connection does not affect others.
"""

import logging
import socket
from collections.abc import Sequence
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

from typing_extensions import override
from websocket import WebSocket

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError, NotFoundError, UnavailableError
from sluice_kube.resources import POD, Object, format_selector, has_condition, name_of, namespace_of
from sluice_kube.tunnel import Tunnel

LOG = logging.getLogger(__name__)
_STOP_SECONDS = 0.05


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
