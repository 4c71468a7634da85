"""Simulated users who send requests at a steady rate. Some of them use sticky routes.

Responses are measured on the client side, independently of the components under test.
"""

import asyncio
import json
import math
import random
import re
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
from sluice_base.network import open_client
from sluice_client.v2 import build_inputs, to_json_value
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.records import Label, canonical_text

from sluice.services.demo.scenario import Traffic

ROUTE_HEADER = "x-sluice-route"
SELDON_ROUTE = "x-seldon-route"
"""Users do not send this header back, because Seldon returns 404 once its rollout has ended."""
TIMEOUT_SECONDS = 30.0
"""Longer than the model server's timeout, so that a slow request is not cancelled."""
LABEL_INTERVAL_SECONDS = 0.25
"""How often newly available labels are submitted."""
MAX_IN_FLIGHT = 16
"""The limit on concurrent requests. On a busy machine, more would only wait until they time out."""
SLOWDOWN = 10
"""The factor by which a slowed generator reduces its rate."""
MAX_LAG_SECONDS = 1.0
"""The generator does not catch up on a backlog longer than this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One user request and its label."""

    id: str
    body: bytes
    asked: float
    """Replay time of the request, in seconds since the epoch."""
    label: str | None
    """The label, or None if it never arrives."""
    known: float
    """Replay time at which the label arrives."""


def build_requests(plan: Traffic, folder: Path, id_prefix: str = "") -> Iterator[Request]:
    """Yield the requests in chronological order."""
    table = pd.read_parquet(folder / plan.file).sort_values(plan.asked, kind="stable")
    about = {plan.id, plan.asked, plan.label, plan.known}
    inputs = [name for name in table.columns if name not in about]
    types = {name: _v2_datatype(table[name]) for name in inputs}
    asked = table[plan.asked].astype("datetime64[us]").astype("int64") / 1e6
    known = table[plan.known].astype("datetime64[us]").astype("int64") / 1e6
    labelled = table[plan.label].notna()
    for position, row in enumerate(table.to_dict("records")):
        number = f"{id_prefix}{row[plan.id]}"
        yield Request(
            id=number,
            body=json.dumps({"id": number, "inputs": build_inputs(row, types)}).encode(),
            asked=float(asked.iloc[position]),
            label=canonical_text(to_json_value(row[plan.label]))
            if labelled.iloc[position]
            else None,
            known=float(known.iloc[position]),
        )


def _v2_datatype(column: "pd.Series[Any]") -> str:
    if pd.api.types.is_bool_dtype(column):
        return "BOOL"
    if pd.api.types.is_integer_dtype(column):
        return "INT64"
    return "FP64" if pd.api.types.is_float_dtype(column) else "BYTES"


@dataclass(frozen=True, slots=True, kw_only=True)
class ResponseSeen:
    """One response, as observed by a user."""

    at: float
    """When the response arrived, in seconds since the epoch."""
    seconds: float
    status: int
    """The HTTP status, or 0 if there was no response."""
    route: str
    """The revision named in the response header, or empty if there is none."""
    error: str = ""
    """Why there was no response."""

    @property
    def ok(self) -> bool:
        """Whether the request succeeded."""
        return 200 <= self.status < 300  # noqa: PLR2004 - HTTP status codes


def _read_revision(headers: httpx.Headers) -> str:
    """Return the revision that responded. Seldon writes it as `:REVISION_1:`."""
    seldon = re.search(r":([\w-]+)_\d+:", headers.get(SELDON_ROUTE, ""))
    return seldon[1] if seldon else str(headers.get(ROUTE_HEADER, ""))


@dataclass(slots=True, kw_only=True)
class LoadGenerator:
    """Sends the simulated users' requests from a background thread."""

    url: str
    plan: Traffic
    requests: Iterator[Request]
    ledger: Ledger
    responses: list[ResponseSeen] = field(default_factory=list)
    labels: int = 0
    exhausted: bool = False
    """The table has no more rows."""
    is_slowed: bool = False
    """Saves rows while the rollout cannot use them."""
    failure: Exception | None = None
    """The error that has stopped the generator."""
    replay_time: float = 0.0
    _skip_before: float = -math.inf
    _unlabelled: deque[Request] = field(default_factory=deque)
    _routes: dict[int, str] = field(default_factory=dict)
    _stop: threading.Event = field(default_factory=threading.Event)
    _thread: threading.Thread | None = None
    _random: random.Random = field(default_factory=lambda: random.Random(7))

    def start(self) -> None:
        """Start sending requests from a daemon thread, which does not delay the program's exit."""
        self._thread = threading.Thread(
            target=self._run_in_thread, name="load-generator", daemon=True
        )
        self._thread.start()

    def stop(self) -> None:
        """Stop sending requests, and wait for the last response."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join()
            self._thread = None

    @contextmanager
    def run(self) -> Iterator[None]:
        """Send requests inside the block."""
        try:
            self.start()
            yield
        finally:
            self.stop()

    def skip_to(self, day: date) -> None:
        """Skip the rows before a day (UTC)."""
        self._skip_before = datetime(day.year, day.month, day.day, tzinfo=UTC).timestamp()

    def _run_in_thread(self) -> None:
        try:
            asyncio.run(self._run())
        except* Exception as errors:  # noqa: BLE001 - the main thread reports it
            self.failure = errors.exceptions[0]

    async def _run(self) -> None:
        # After a stall, httpcore can close an expired connection that a request has started to use.
        limits = httpx.Limits(
            max_connections=128, max_keepalive_connections=32, keepalive_expiry=None
        )
        async with open_client(httpx.AsyncClient, timeout=TIMEOUT_SECONDS, limits=limits) as client:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._submit_labels_regularly())
                await self._send_at_rate(client, tasks)
                self._stop.set()
            self._submit_labels()

    async def _send_at_rate(self, client: httpx.AsyncClient, tasks: asyncio.TaskGroup) -> None:
        waiting = asyncio.Semaphore(MAX_IN_FLIGHT)
        due = time.monotonic()
        for request in self.requests:
            if request.asked < self._skip_before:
                continue
            await asyncio.sleep(max(0.0, due - time.monotonic()))
            await waiting.acquire()
            if self._stop.is_set():
                return
            self.replay_time = request.asked
            task = tasks.create_task(self._send(client, request))
            task.add_done_callback(lambda _: waiting.release())
            interval = (SLOWDOWN if self.is_slowed else 1) / self.plan.per_second
            due = max(due + interval, time.monotonic() - MAX_LAG_SECONDS)
        self.exhausted = True

    async def _send(self, client: httpx.AsyncClient, request: Request) -> None:
        user = self._user()
        headers = {"content-type": "application/json", "x-request-id": request.id}
        if user in self._routes:
            headers[ROUTE_HEADER] = self._routes[user]
        begin = time.monotonic()
        try:
            response = await client.post(self.url, content=request.body, headers=headers)
        except httpx.HTTPError as failure:
            status, route, error = 0, "", repr(failure)
        else:
            status, route, error = response.status_code, _read_revision(response.headers), ""
            if user and response.headers.get(ROUTE_HEADER):
                self._routes[user] = route
        took = time.monotonic() - begin
        self.responses.append(
            ResponseSeen(at=time.time(), seconds=took, status=status, route=route, error=error)
        )
        if request.label is not None:
            self._unlabelled.append(request)

    def _user(self) -> int:
        """Return the number of a sticky user, or 0 for a user without a sticky route."""
        if self._random.random() >= self.plan.sticky_share:
            return 0
        return self._random.randint(1, self.plan.sticky_users)

    async def _submit_labels_regularly(self) -> None:
        while not self._stop.is_set():
            await asyncio.sleep(LABEL_INTERVAL_SECONDS)
            await asyncio.to_thread(self._submit_labels)

    def _submit_labels(self) -> None:
        """Submit the labels that are due in replay time. The next call retries a failure."""
        # Another thread appends meanwhile, and only the ends of a deque are safe to share.
        waiting, now = (
            [self._unlabelled.popleft() for _ in range(len(self._unlabelled))],
            self.replay_time,
        )
        self._unlabelled.extend(r for r in waiting if r.known > now)
        due = [r for r in waiting if r.known <= now]
        labels = [Label(request_id=r.id, row=0, label=r.label or "", at=time.time()) for r in due]
        try:
            self.labels += self.ledger.append_labels(labels)
        except LedgerError:
            self._unlabelled.extend(due)
