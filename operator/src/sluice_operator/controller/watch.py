"""Lists and watches objects with kopf. All other work happens elsewhere.

One event handler per kind fills the cache. There are no timers, daemons or change handlers, so kopf
adds no finalizers or annotations and an idle object costs nothing.
"""

import asyncio
import contextlib
import ssl
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import aiohttp
import kopf
from sluice_base.network import accept_legacy_certificates
from sluice_kube.client import build_path
from sluice_kube.error_response import RequestInfo
from sluice_kube.login import Login, login
from sluice_kube.resources import (
    AUTOSCALER,
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    ROLLOUT_ACTION,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    STATEFUL_SET,
    VIRTUAL_SERVICE,
    Kind,
    Object,
    format_selector,
)
from typing_extensions import override

from sluice_operator.controller.governance_objects import GOVERNANCE_KINDS

OWN_KINDS = (
    *GOVERNANCE_KINDS,
    *(MODEL_DEPLOYMENT, ROLLOUT_ACTION, GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE),
)
MADE_KINDS = (SELDON_MODEL, SELDON_EXPERIMENT, SELDON_SERVER, SELDON_DEPLOYMENT)
"""The kinds that the operator writes. Except for Servers, only labelled objects are watched."""
WATCHED_KINDS = (*OWN_KINDS, *MADE_KINDS, AUTOSCALER, STATEFUL_SET, VIRTUAL_SERVICE)
SELECTOR = format_selector(MANAGED_BY)

WATCHER = "watcher for "
"""The name prefix of kopf's watcher tasks."""
END_SECONDS = 5.0
"""How long to wait for cancelled watcher tasks."""
LOGIN_SECONDS = 1.0
"""The delay between login attempts when the API server rejects them."""
STOP_SECONDS = 0.25
"""The interval between stop checks. Twenty per second would dominate the idle CPU usage."""

OnEvent = Callable[[Kind, str, Object], None]
"""Called with the kind, the event (ADDED, MODIFIED, DELETED, or empty if listed) and the object."""
OnList = Callable[[Kind, str], None]
"""Called with the kind and the namespace (empty for all) when kopf starts a list."""


class NoDiffStorage(kopf.DiffBaseStorage):
    """Disables kopf's diffing, which copies every object on every event for unused handlers.

    With 1,000 active deployments, diffing was a fifth of the process's work.
    """

    @override
    def build(self, *, body: kopf.Body, extra_fields: Any = None) -> kopf.BodyEssence:
        return cast("kopf.BodyEssence", {})

    @override
    def fetch(self, *, body: kopf.Body) -> kopf.BodyEssence | None:
        return None

    @override
    def store(self, *, body: kopf.Body, patch: kopf.Patch, essence: kopf.BodyEssence) -> None:
        """Store nothing on the object."""


def build_registry(
    on_event: OnEvent, kinds: Sequence[Kind] = WATCHED_KINDS
) -> kopf.OperatorRegistry:
    """Return a registry with one event handler for each watched kind."""
    registry = kopf.OperatorRegistry()
    for kind in kinds:
        _listen(registry, kind, on_event)
    return registry


def _listen(registry: kopf.OperatorRegistry, kind: Kind, on_event: OnEvent) -> None:
    @kopf.on.event(kind.group, kind.version, kind.plural, registry=registry, id=kind.plural)
    async def hand_over(event: Any, **_: Any) -> None:
        on_event(kind, event["type"] or "", event["object"])


class _Connection(kopf.ConnectionInfo):
    @override
    def as_ssl_context(self) -> ssl.SSLContext:
        return accept_legacy_certificates(super().as_ssl_context())


def connection(known: Login) -> kopf.ConnectionInfo:
    """Convert the operator's credentials to kopf's connection format."""
    header = str(known.get_api_key_with_prefix("authorization") or "")
    scheme, _, token = header.rpartition(" ")
    return _Connection(
        server=known.host,
        ca_path=known.ssl_ca_cert,
        insecure=not known.verify_ssl,
        scheme=scheme or None,
        token=token or None,
        certificate_path=known.cert_file,
        private_key_path=known.key_file,
        proxy_url=known.proxy,
    )


def kopf_settings() -> kopf.OperatorSettings:
    """Return settings with no kopf events, short timeouts and a new watch every few minutes."""
    settings = kopf.OperatorSettings()
    settings.posting.enabled = False
    settings.persistence.diffbase_storage = NoDiffStorage()
    settings.peering.standalone = True
    settings.watching.server_timeout = 300
    settings.watching.client_timeout = 330
    settings.watching.connect_timeout = 5
    settings.networking.request_timeout = 30
    settings.queueing.idle_timeout = 0.5
    settings.queueing.exit_timeout = 0.5
    for kind in (*MADE_KINDS, STATEFUL_SET):  # Seldon gives it the labels of its Server
        if kind == SELDON_SERVER:  # their Pod count limits the replicas of any Model
            continue
        settings.watching.label_selectors[kind.group, kind.plural] = SELECTOR
    settings.process.ultimate_exiting_timeout = None  # it would kill the whole process
    return settings


async def watch(
    on_event: OnEvent,
    on_list: OnList,
    namespaces: Sequence[str],
    kubeconfig: Path | None,
    stop: threading.Event,
    *,
    kinds: Sequence[Kind] = WATCHED_KINDS,
) -> None:
    """List and watch until `stop` is set.

    kopf reconnects automatically, and relists when the watch's resource version has expired (410).
    It does not report objects missing from that list, so `on_list` must find them. Any other watch
    error stops kopf and ends this function.
    """
    registry, first = build_registry(on_event, kinds), login(kubeconfig)
    sessions: list[kopf.AiohttpSession] = []

    @kopf.on.login(registry=registry)  # called again whenever the API server rejects the login
    async def log_in(**_: Any) -> kopf.AiohttpSession:
        if sessions:
            await asyncio.sleep(LOGIN_SECONDS)
        known = first.renew() if sessions else first
        sessions.append(_session(known, _trace(on_list, namespaces)))
        return sessions[-1]

    kopf.on.cleanup(registry=registry)(_end_watchers)
    ended = asyncio.Event()
    minder = asyncio.create_task(_raise_when(stop, ended))
    try:
        await kopf.operator(
            registry=registry,
            settings=kopf_settings(),
            standalone=True,
            # kopf's default needs a user name, which an assigned user ID lacks.
            identity="sluice",  # type: ignore[arg-type]  # kopf does not export this NewType
            clusterwide=not namespaces,
            namespaces=namespaces,
            stop_flag=ended,  # not `stop`: kopf could not release it if it exits on its own
        )
    finally:
        minder.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await minder
        for session in sessions:
            await session.aiohttp_session.close()


async def _end_watchers(**_: Any) -> None:
    """Cancel the watchers that kopf would otherwise wait for forever after a failure."""
    left = [one for one in asyncio.all_tasks() if one.get_name().startswith(WATCHER)]
    for one in left:
        one.cancel()
    if left:
        await asyncio.wait(left, timeout=END_SECONDS)


async def _raise_when(stop: threading.Event, ended: asyncio.Event) -> None:
    while not stop.is_set():  # noqa: ASYNC110 - a thread that waited for it could not be cancelled
        await asyncio.sleep(STOP_SECONDS)
    ended.set()


def _session(known: Login, trace: aiohttp.TraceConfig) -> kopf.AiohttpSession:
    """Create a session that supports kubeconfig `as` and `tls-server-name`, which kopf lacks."""

    async def name_server(
        request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        request.server_hostname = known.tls_server_name or None
        return await send(request)

    info = connection(known)
    session = aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, ssl=info.as_ssl_context()),
        headers=[*info.as_http_headers().items(), *known.impersonation],
        proxy=info.proxy_url,
        middlewares=[name_server],
        trace_configs=[trace],
    )
    return kopf.AiohttpSession(server=info.server, aiohttp_session=session)


def _trace(on_list: OnList, namespaces: Sequence[str]) -> aiohttp.TraceConfig:
    """Return a trace that calls `on_list` for the first page of each list of a watched kind."""
    places = {
        build_path(RequestInfo(verb="list", kind=kind, namespace=place)): (kind, place)
        for kind in WATCHED_KINDS
        for place in (namespaces if kind.namespaced else ()) or ("",)
    }

    async def tell(
        session: aiohttp.ClientSession,
        context: SimpleNamespace,
        sent: aiohttp.TraceRequestEndParams,
    ) -> None:
        if sent.method != "GET" or {"watch", "continue"} & sent.url.query.keys():
            return
        found = next((told for path, told in places.items() if sent.url.path.endswith(path)), None)
        if found is not None and sent.response.ok:
            on_list(*found)

    trace = aiohttp.TraceConfig()
    trace.on_request_end.append(tell)
    return trace
