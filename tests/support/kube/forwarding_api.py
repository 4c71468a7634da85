"""An HTTPS API server that stores objects in memory, and forwards Pod ports to loopback servers.

It passes the same port-forward contract as a real node (`support.kube.port_forward_contract`).
"""

import asyncio
import json
import ssl
import struct
import threading
from base64 import b64encode
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from aiohttp import web
from sluice_kube import resources
from sluice_kube.client import SUBJECT_REVIEW
from sluice_kube.errors import AlreadyExistsError, ConflictError
from sluice_kube.resources import POD, Kind, Object

from support.kube.control_plane_identity import Authority
from support.kube.memory_api_server import MemoryApiServer

KINDS = {one.plural: one for one in vars(resources).values() if isinstance(one, Kind)}
ADMIN, EXPIRED = "admin", "expired"
"""A token is the name of its user. The server rejects `EXPIRED`."""
_VERBS = {"POST": "create", "PUT": "update", "DELETE": "delete"}
_BLOCK_BYTES = 32 << 10


class ForwardingApi:
    """The state of the server, which tests change directly."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.authority, self.url = folder, Authority.fresh(), ""
        self.reset()

    def reset(self) -> None:
        """Remove all objects, ports and restrictions."""
        self.objects = MemoryApiServer()
        self.namespaces: set[str] = set()
        self.ports: dict[tuple[str, int], int] = {}
        """The loopback port behind each Pod name and port. Other ports refuse connections."""
        self.denied: dict[str, set[str]] = defaultdict(set)
        """What each user may not access: `pods/portforward`, `secrets/NAME` or `NAMESPACE:*`."""
        self.requests: list[str] = []

    def add(self, bodies: Iterable[Object], namespace: str) -> None:
        """Store the objects of known kinds, with their status."""
        self.namespaces.add(namespace)
        kinds = {(kind.api_version, kind.kind): kind for kind in KINDS.values()}
        for body in bodies:
            if kind := kinds.get((body["apiVersion"], body["kind"])):
                scope = {"namespace": namespace} if kind.namespaced else {}
                made = self.objects.create(kind, {**body, "metadata": body["metadata"] | scope})
                if "status" in body:
                    self.objects.replace_status(kind, {**made, "status": body["status"]})

    def write_kubeconfig(self, user: str = ADMIN, *, impersonate: str = "", url: str = "") -> Path:
        """Return a kubeconfig with the context `tests`."""
        authority = b64encode(self.authority.certificate).decode()
        cluster = {"server": url or self.url, "certificate-authority-data": authority}
        login = {"token": user} | ({"as": impersonate} if impersonate else {})
        document = {
            "clusters": [{"name": "tests", "cluster": cluster}],
            "users": [{"name": "tests", "user": login}],
            "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "tests"}}],
            "current-context": "tests",
        }
        file = self.folder / f"{user}{impersonate}{len(url) or ''}.kubeconfig"
        file.write_text(json.dumps(document))
        return file

    async def handle(self, request: web.Request) -> web.StreamResponse:  # noqa: PLR0911 - one per route
        """Authenticate, authorize and serve a request."""
        self.requests.append(f"{request.method} {request.path}")
        parts = request.path.split("/")[3 if request.path.startswith("/api/") else 4 :]
        namespace, parts = (parts[1], parts[2:]) if parts[0] == "namespaces" else ("", parts)
        plural, name, subresource = [*parts, "", ""][:3]
        user = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if user in {"", EXPIRED}:
            return _refuse(401, "Unauthorized")
        user = request.headers.get("Impersonate-User", user)
        verb = _VERBS.get(request.method, "get" if name else "list")
        resource = "/".join(filter(None, (plural, subresource)))
        if self.denied[user] & {resource, f"{plural}/{name}", f"{namespace}:*"}:
            return _refuse(403, f'User "{user}" cannot {verb} resource "{resource}"')
        if plural == SUBJECT_REVIEW.plural:
            return web.json_response({"status": {"userInfo": {"username": user}}})
        kind = KINDS[plural]
        if name and self.objects.get(kind, namespace, name) is None:
            return _refuse(404, f'{plural} "{name}" not found', details={"name": name})
        if subresource == "portforward":
            return await self._forward(request, name)
        if verb in {"create", "update"}:
            return self._write(verb, kind, namespace, await request.json())
        return web.json_response(self._read(verb, kind, namespace, name, request))

    def _read(self, verb: str, kind: Kind, namespace: str, name: str, request: web.Request) -> Any:
        if verb == "list":
            selector = request.query.get("labelSelector", "")
            found = self.objects.list(kind, namespace, selector=selector)
            return {"items": list(found), "metadata": {"resourceVersion": str(found.version)}}
        body = self.objects.get(kind, namespace, name)
        if verb == "delete":
            self.objects.delete(kind, namespace, name)
        return body

    def _write(self, verb: str, kind: Kind, namespace: str, body: Object) -> web.Response:
        if namespace not in {"", *self.namespaces}:
            details = {"name": namespace, "kind": "namespaces"}
            return _refuse(404, f'namespaces "{namespace}" not found', details=details)
        try:
            write = self.objects.create if verb == "create" else self.objects.replace
            return web.json_response(write(kind, body))
        except (AlreadyExistsError, ConflictError) as error:
            return _refuse(409, str(error), reason=error.code)

    async def _forward(self, request: web.Request, pod: str) -> web.StreamResponse:
        port = int(request.query["ports"])
        socket = web.WebSocketResponse(protocols=("v4.channel.k8s.io",), timeout=0.1)
        await socket.prepare(request)
        with suppress(ConnectionError):
            for channel in (0, 1):
                await socket.send_bytes(struct.pack("<BH", channel, port))
            await socket.ping()
            if (pod, port) in self.ports:
                await _copy(socket, self.ports[pod, port])
            else:
                error = f"error forwarding port {port} to pod {pod}: connect: connection refused"
                await socket.send_bytes(b"\x01" + error.encode())
        return socket


def build_pod(name: str, labels: Object, containers: Any, waiting: str = "") -> Object:
    """Return a Pod that is ready, unless its container is waiting for the given reason."""
    status = {
        "phase": "Pending" if waiting else "Running",
        "conditions": [{"type": "Ready", "status": str(not waiting)}],
        "containerStatuses": [{"state": {"waiting": {"reason": waiting}} if waiting else {}}],
    }
    metadata = {"name": name, "labels": labels}
    kind = {"apiVersion": POD.api_version, "kind": POD.kind}
    return kind | {"metadata": metadata, "spec": {"containers": containers}, "status": status}


@contextmanager
def forwarding_api(folder: Path) -> Iterator[ForwardingApi]:
    """Run the server in a thread."""
    api, loop = ForwardingApi(folder), asyncio.new_event_loop()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*api.authority.server("127.0.0.1").write(folder, "server"))
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", api.handle)
    runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
    loop.run_until_complete(runner.setup())
    assert runner.server
    server = loop.run_until_complete(
        loop.create_server(runner.server, "127.0.0.1", 0, ssl=tls, ssl_shutdown_timeout=0.1)
    )
    api.url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def stop() -> None:
        server.close()
        await runner.cleanup()
        await asyncio.wait_for(server.wait_closed(), 10)  # no connection may outlive the loop

    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield api
    finally:
        asyncio.run_coroutine_threadsafe(stop(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def _copy(socket: web.WebSocketResponse, port: int) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)

    async def to_pod() -> None:
        async for message in socket:
            writer.write(message.data[1:])
            await writer.drain()

    async def to_client() -> None:
        while block := await reader.read(_BLOCK_BYTES):
            await socket.send_bytes(b"\x00" + block)

    tasks = [asyncio.create_task(copy()) for copy in (to_pod, to_client)]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        writer.close()
        await asyncio.gather(*tasks, return_exceptions=True)


def _refuse(code: int, message: str, **fields: Any) -> web.Response:
    return web.json_response({"kind": "Status", "message": message, **fields}, status=code)
