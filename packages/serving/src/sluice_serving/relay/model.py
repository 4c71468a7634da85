"""The life cycle of a relay: its settings, the test request, and the health of its server."""

import asyncio
import json
import logging
import os
import time
from collections.abc import Callable, Container
from functools import partial
from http import HTTPStatus
from pathlib import Path
from string import punctuation
from typing import Any, TypeVar
from urllib.parse import quote

from sluice_package.errors import PackageError
from sluice_package.extraction import FORM_TYPE, parse_form
from typing_extensions import override

from sluice_serving.asgi.settings import ModelSettings
from sluice_serving.errors import HttpError, ServingError, SettingsError
from sluice_serving.http_body import MAX_SMALL_BYTES
from sluice_serving.http_response import JSON
from sluice_serving.memory_budget import MemoryBudget, Share
from sluice_serving.messages import Request, Response
from sluice_serving.metrics import INTERFACES
from sluice_serving.relay.bodies import hide_values
from sluice_serving.relay.identity import digest_predictions
from sluice_serving.relay.links import Links
from sluice_serving.relay.service import RelayService
from sluice_serving.relay.streams import is_streamed
from sluice_serving.relay.upstream import (
    SUCCESSES,
    Credentials,
    Reply,
    Upstream,
    UpstreamError,
    read_credentials,
)
from sluice_serving.response import build_parameters, describe_inputs
from sluice_serving.served_model import ServedModel
from sluice_serving.settings import RuntimeSettings, load_settings
from sluice_serving.trace import TraceLog

ADMITTED_HEADER = "x-sluice-admitted"
"""Set by the gateway if `spec.access` has admitted the caller."""
CONNECT_SECONDS = 0.5
MAX_RETRY_SECONDS = 30.0
"""Test requests can have side effects, so the time between them doubles up to this limit."""
WATCH_SECONDS = 2.0
PROBE_SECONDS = 60.0
TLS_WATCH_SECONDS = 10.0
MAX_QUOTED_LENGTH = 250
REDIRECTS, REJECTIONS = range(300, 400), range(400, 500)
RESPONSES = MemoryBudget(16 << 20, HTTPStatus.SERVICE_UNAVAILABLE)
Reading = TypeVar("Reading")

DELAY_SECONDS = 0.02
_log = TraceLog(logging.getLogger("mlserver.sluice"))


class RelayedModel(ServedModel):
    """A revision that runs in another server. Once ready, it stays so, and failures are counted."""

    upstream: Upstream
    links: Links

    def __init__(self, wanted: ModelSettings, folder: Path) -> None:
        """Paths in the settings are relative to `folder`."""
        given = wanted.parameters
        assert given.server is not None
        super().__init__(wanted.name, given.extra)
        self.server = given.server
        self.base_path = f"/v2/models/{wanted.name}/server"
        self.server_path = (self.server.request.server_path or self.server.request.path).encode()
        self.relay: RelayService | None = None
        self.backlog = Backlog()
        self._has_sample = "uri" in given.model_fields_set and bool(given.uri)
        self._secret = folder / given.credentials if given.credentials else None
        self._interface = ""

    @override
    async def load(self, folder: Path) -> None:
        """Read the Secret and the sample in `folder`, and start waiting for the server."""
        try:
            self.settings = load_settings(self._extra, name=self.name, environ=os.environ)
            self.upstream = Upstream(self.server.url, self._read_credentials())
            self.links = Links(self.server.url)
            sample = folder if self._has_sample else None
            self.relay = await asyncio.to_thread(RelayService, self.server, self.settings, sample)
        except (ServingError, PackageError, OSError) as error:
            self.refuse(error)
        else:
            self.inputs = describe_inputs(self.relay.package.contract) if sample else []
            self._waiting = asyncio.create_task(self._follow_server(self.relay, self.settings))

    @override
    async def predict(self, request: Request) -> Response:
        path = self.base_path + self.server.request.path
        raise HttpError(
            HTTPStatus.NOT_FOUND, f"this model has its own API; send requests to {path}"
        )

    @override
    def describe(self) -> dict[str, str]:
        problems = self.relay.problems if self.relay else None
        return super().describe() | build_parameters(
            engine="relay",
            interface=self._interface,
            identity=self.relay.identity.published if self.relay else "",
            waiting=problems.waiting if problems else "",
            problem=problems.latest if problems else "",
        )

    @override
    async def unload(self) -> None:
        await super().unload()
        self.backlog.flush()
        if self.relay is not None:
            self.upstream.close_idle(0)
            await asyncio.to_thread(self.relay.close)

    def signs_in(self, headers: Container[str]) -> bool:
        """Return whether the Secret replaces the credentials of the caller with these headers."""
        chosen = self.server.request.credentials
        return chosen == "Secret" if chosen else ADMITTED_HEADER in headers

    def describe_status(self, status: int, *, signs_in: bool) -> UpstreamError:
        """Return the error for a status without predictions. Callers may cause a rejection."""
        problem = f"responded with HTTP {status}"
        if status in REDIRECTS:
            hint = "redirects are not followed, so correct the URL or the path"
            return UpstreamError(problem, hint=hint, code="UpstreamRedirected")
        has_secret = signs_in and self.upstream.credentials.headers
        if status == HTTPStatus.UNAUTHORIZED and has_secret:
            hint = "check the credentials in the Secret"
            return UpstreamError(problem, hint=hint, code="UpstreamFailed")
        if status in REJECTIONS and status != HTTPStatus.TOO_MANY_REQUESTS:
            return UpstreamError(problem, code="UpstreamRejected")
        return UpstreamError(problem, code="UpstreamFailed")

    def hide_credentials(self, error: UpstreamError, reply: Reply) -> UpstreamError:
        """Return an error that does not quote the response, if that may repeat the credentials."""
        credentials = self.upstream.credentials
        is_opaque = credentials.headers and b"content-encoding" in dict(reply.headers)
        if is_opaque or credentials.occur_in(reply.body):
            problem = f"responded with HTTP {reply.status} and no predictions ({error.code})"
            return UpstreamError(problem, code=error.code)
        return error

    async def _follow_server(self, relay: RelayService, settings: RuntimeSettings) -> None:
        interface = relay.package.describe_interface() | await self._wait_for_server(relay)
        if relay.is_judged_on_feedback:
            interface["objective"] = {"goal": "feedback", "is_declared": True}
        await self._identify(relay)
        INTERFACES.publish(settings, interface)
        self._interface, self.ready = json.dumps(interface), True
        relay.problems.set_waiting("")
        await asyncio.gather(self._watch_health(relay), self._repeat_probes(relay))

    async def _watch_health(self, relay: RelayService) -> None:
        checked_at, problem = time.monotonic(), ""
        quiet = TLS_WATCH_SECONDS if self.upstream.is_encrypted else WATCH_SECONDS / 2
        while True:
            await asyncio.sleep(WATCH_SECONDS)
            self._rotate_credentials(relay)
            self.upstream.close_idle()
            relay.problems.expire()
            relay.identity.publish()
            if problem or time.monotonic() - max(checked_at, self.upstream.answered_at) > quiet:
                checked_at, earlier, problem = time.monotonic(), problem, await self._find_outage()
                if earlier and not problem:
                    await self._identify(relay, has_restarted=True)
                relay.problems.set_waiting(earlier and problem)  # one failure may be a restart

    async def _repeat_probes(self, relay: RelayService) -> None:
        while self.server.identity.probes:
            await asyncio.sleep(PROBE_SECONDS)
            await self._identify(relay)

    async def _identify(self, relay: RelayService, *, has_restarted: bool = False) -> None:
        """Accept new answers to the probes only if they repeat, as some models are random."""
        identity, example = relay.identity, self.server.request.example
        try:
            if has_restarted and identity.has_version and example:
                await self._send_example(relay)
            if (digest := await self._send_probes(relay)) != identity.digest:
                identity.digest = digest if digest == await self._send_probes(relay) else ""
        except (UpstreamError, HttpError) as error:
            problem = f"fails a request for model.identity: it {error}"
            relay.problems.report(UpstreamError(problem, code="UpstreamFailed"))
        identity.publish()

    async def _send_probes(self, relay: RelayService) -> str:
        probes = self.server.identity.probes
        answers = [await self._send_test(one.encode(), relay.read_probe) for one in probes]
        return digest_predictions(answers) if answers else ""

    async def _wait_for_server(self, relay: RelayService) -> dict[str, Any]:
        """Return what the test request adds to the interface."""
        pause = CONNECT_SECONDS
        while True:
            try:
                await self.upstream.check_connection()
                return await self._send_example(relay) if self.server.request.example else {}
            except (UpstreamError, HttpError) as error:
                is_down = isinstance(error, UpstreamError) and error.code == "UpstreamUnreachable"
                action = f"fails the test request to {self.server_path.decode()}: it "
                relay.problems.set_waiting(f"{'' if is_down else action}{error}")
                pause = CONNECT_SECONDS if is_down else min(2 * pause, MAX_RETRY_SECONDS)
            await asyncio.sleep(pause)
            self._rotate_credentials(relay)

    async def _send_example(self, relay: RelayService) -> dict[str, Any]:
        body = self.server.request.example.encode()
        if not relay.is_judged_on_feedback:
            return {"example": await self._send_test(body, relay.describe_example)}
        if error := await self._send_test(body, lambda _, reply: relay.find_error(reply)):
            raise error
        return {}

    async def _send_test(self, body: bytes, read: Callable[[bytes, Reply], Reading]) -> Reading:
        kind = FORM_TYPE.encode() if parse_form(body.decode()) else JSON
        plain = {b"content-type": kind, b"accept": b"*/*", b"user-agent": b"sluice-relay"}
        headers = list(plain.items())
        seconds = self.server.request.timeout_seconds
        method = self.server.request.method
        query, sent = (
            (quote(body, safe=punctuation).encode(), b"") if method == "GET" else (b"", body)
        )
        check = partial(is_streamed, query, sent, reads_body=self.server.reads_body)
        is_stream = check if self.server.is_judged_on_feedback else None
        target = self.server_path + query
        with Share(RESPONSES) as share:
            reply = await self.upstream.send(
                method, target, headers, sent, seconds, share, is_stream, signs_in=True
            )
        if reply.stream:  # it may never end
            try:
                reply.body = await reply.stream.read_part()
            finally:
                reply.stream.release()
        if reply.status not in SUCCESSES:
            found = self.describe_status(reply.status, signs_in=True)
            text = " ".join(reply.body[:MAX_SMALL_BYTES].decode(errors="replace").split())
            text = hide_values(text, body)[:MAX_QUOTED_LENGTH]
            problem = f"{found.problem} {text}".strip()
            error = UpstreamError(problem, hint=found.hint, code=found.code)
            raise self.hide_credentials(error, reply)
        try:
            return await asyncio.to_thread(read, body, reply)
        except UpstreamError as error:
            raise self.hide_credentials(error, reply) from None

    async def _find_outage(self) -> str:
        try:
            await self.upstream.check_connection()
        except UpstreamError as error:
            return str(error)
        return ""

    def _read_credentials(self) -> Credentials:
        return read_credentials(self._secret, self.server.url) if self._secret else Credentials()

    def _rotate_credentials(self, relay: RelayService) -> None:
        """Keep the current credentials if the Secret is invalid, as it is while being rewritten."""
        try:
            if (found := self._read_credentials()) != self.upstream.credentials:
                old, self.upstream = self.upstream, Upstream(self.server.url, found)
                seconds = self.server.request.timeout_seconds
                asyncio.get_running_loop().call_later(seconds, old.close_idle, 0)
        except SettingsError as error:
            problem = f"still gets the previous credentials, because {error}"
            relay.problems.report(UpstreamError(problem, code=error.code))


class Backlog:
    """Short tasks that run in order. Use it only from the event loop.

    It postpones work that no response depends on. Each request finds cold CPU caches, so the same
    work is much cheaper for many requests together.
    """

    def __init__(self) -> None:
        self._tasks: list[Callable[[], None]] = []

    def add(self, task: Callable[[], None]) -> None:
        """Run a task within `DELAY_SECONDS`."""
        if not self._tasks:
            asyncio.get_running_loop().call_later(DELAY_SECONDS, self.flush)
        self._tasks.append(task)

    def flush(self) -> None:
        """Run the waiting tasks now."""
        tasks, self._tasks = self._tasks, []
        for task in tasks:
            try:
                task()
            except Exception as error:  # noqa: BLE001 - the other requests must still be recorded
                _log.note("Could not record a request", error)
