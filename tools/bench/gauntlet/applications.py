"""Judge servers with the requests and responses of 20 public applications, from unedited drafts.

Each application has a stable, a worse and a better version, which all run in this process. It
passes if its quality or feedback gate rolls back the worse one and finds the better one Safe, and
if each caller gets the unchanged response of one of the two running versions.
"""

import asyncio
import json
import os
import re
import shlex
import socket
import sys
import time
from argparse import ArgumentParser
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, Final

import yaml
from aiohttp import ClientSession, web
from application_shapes import CREDENTIALS, JSON, SHAPES, UPLOAD, Guess, Shape
from program import CommandError, Program
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import read_snapshot
from sluice.services.rollouts.view import build_view
from sluice_operator.local_mode.home import Home

ROOT: Final = Path(__file__).resolve().parents[3]
ACCURACY: Final = {"stable": 0.75, "worse": 0.4, "better": 0.92}
NEEDED, AT_ONCE, CALLERS, BATCH, TIME_LIMIT = 18, 4, 4, 100, 600
_ROW: Final = re.compile(rb"\b[1-9]\d{6}\b")


class TrialError(Exception):
    """A caller got another response, or a rollout did not reach the right verdict."""


def find_truth(shape: Shape, row: int) -> Any:
    """Return a row's label, or the item that its user wants."""
    return shape.classes[row % len(shape.classes)] if shape.classes else float(100 + row % 97)


def guess(shape: Shape, version: str, row: int) -> Guess:
    """Return the truth as often as the version is accurate."""
    rng, width = Random(row), len(shape.classes)
    is_right, confidence = rng.random() < ACCURACY[version], round(rng.uniform(0.6, 0.95), 3)
    if not width:
        return Guess(find_truth(shape, row) + rng.gauss(0, 2 if is_right else 10), 0, [])
    place = (row + (not is_right)) % width
    shares = [
        confidence if one == place else (1 - confidence) / (width - 1) for one in range(width)
    ]
    return Guess(shape.classes[place], confidence, shares)


def respond(shape: Shape, version: str, rows: Sequence[int]) -> list[bytes]:
    """Return the parts of a response's body."""
    body = shape.reply(*(guess(shape, version, row) for row in rows))
    parts = (
        body if isinstance(body, tuple) else [json.dumps(body) if shape.returns == JSON else body]
    )
    return [one.encode() for one in parts]


def fill(template: str, row: int) -> str:
    """Put the numbers of a request's rows into its path or body."""
    return template.replace("ROW", str(row)).replace("NEXT", str(row + 1))


@dataclass
class Server:
    """One version of an application."""

    shape: Shape
    version: str
    jobs: dict[str, list[int]] = field(default_factory=dict)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Reject what the application would reject, and otherwise predict."""
        shape, body = self.shape, await request.read()
        if shape.is_queued and request.method == "GET":
            rows = self.jobs.pop(request.path.rpartition("/")[2], None)
            return await self._send(request, rows) if rows else web.Response(status=404)
        rows = [int(one) for one in _ROW.findall(request.raw_path.encode() + b" " + body)]
        if request.headers.get("authorization", "") != shape.authorization:
            return web.Response(status=401)
        path = fill(shape.path, rows[0] if rows else 0).replace("{", "").replace("}", "")
        if (request.method, request.raw_path) != ("POST" if shape.body else "GET", path):
            return web.Response(status=404)
        if not rows or (body and not shape.sends.startswith(request.content_type)):
            return web.Response(status=422)
        if shape.is_queued:
            self.jobs[job := os.urandom(16).hex()] = rows
            return web.json_response({"event_id": job})
        return await self._send(request, rows)

    async def _send(self, request: web.BaseRequest, rows: list[int]) -> web.StreamResponse:
        parts, headers = (
            respond(self.shape, self.version, rows),
            {"content-type": self.shape.returns},
        )
        if len(parts) == 1:
            return web.Response(body=parts[0], headers=headers)
        await (response := web.StreamResponse(headers=headers)).prepare(request)
        for part in parts:
            await response.write(part)
        return response


@dataclass
class Site:
    """One `sluice up` for all applications."""

    program: Program
    folder: Path
    http: ClientSession
    gateway: str

    async def run(self, *words: str) -> str:
        """Run a `sluice` command."""
        return await asyncio.to_thread(self.program.run, self.folder, *words, "--home", "home")

    def view(self, name: str) -> dict[str, Any]:
        """Return what `sluice rollout get -o json` prints."""
        home = Home(root=self.folder / "home")
        if "status" not in home.rollouts.find(name):
            return {}
        target = Target(home=home.root)
        return build_view(target, read_snapshot(target, home.rollouts, name))


@asynccontextmanager
async def start_sluice(authorization: str) -> AsyncIterator[Site]:
    """Run Sluice on a free port. Drafts with `--secret` store the value of `Authorization`."""
    os.environ["SLUICE_RELAY_HEADERS"] = f"Authorization: {authorization}"
    program = Program(ROOT / ".venv" / "bin" / "sluice")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with TemporaryDirectory() as name:
        program.run_fresh(folder := Path(name), "up", "--port", str(port), "--home", "home")
        try:
            async with ClientSession() as http:
                yield Site(program, folder, http, f"http://127.0.0.1:{port}")
        finally:
            program.run(folder, "down", "--home", "home")


@dataclass
class Trial:
    """The rollouts of one application."""

    site: Site
    shape: Shape
    running: set[str] = field(default_factory=lambda: {"stable"})
    """The versions that may serve callers. A better one can leave its shadow during a batch."""
    rows: "count[int]" = field(default_factory=lambda: count(1_000_000, 7))

    @property
    def base(self) -> str:
        """The base URL of its callers."""
        return f"{self.site.gateway}/v2/models/{self.shape.name}/server"

    @property
    def gate(self) -> str:
        """The gate that must decide."""
        return "feedback" if "feedback" in self.shape.options else "quality"

    async def run(self, versions: Sequence[str]) -> dict[str, Any]:
        """Return the number of requests until each right verdict, or what went wrong."""
        shape, result = self.shape, dict[str, Any]()
        async with AsyncExitStack() as stack:
            urls = {one: await self._listen(stack, one) for one in ("stable", *versions)}
            try:
                await self._draft(urls["stable"], urls[versions[0]], versions[0])
                stack.push_async_callback(self.site.run, "delete", shape.name)
                for version in versions:
                    await self._apply(version, urls[version])
                    result[version] = await self._judge(version)
            except (CommandError, TrialError) as error:
                result["problem"] = " ".join(str(error).split())
        print(f"{shape.repository} ({shape.kind}): {result}", flush=True)
        return {"repository": shape.repository, "kind": shape.kind} | result

    async def call(self, row: int) -> tuple[str, bytes]:
        """Send a request as the application's callers do, and return its ID and the response."""
        shape, http = self.shape, self.site.http
        url = self.base + fill(shape.path, row).replace("{", "").replace("}", "")
        headers = {"x-sluice-user": f"user-{row}"} if self.gate == "feedback" else {}
        headers |= {"content-type": shape.sends} if shape.body else {}
        headers |= {"authorization": shape.authorization} if shape.authorization else {}
        method, sent = "POST" if shape.body else "GET", fill(shape.body, row).encode("latin-1")
        async with http.request(method, url, data=sent or None, headers=headers) as response:
            body = await response.read()
        if shape.is_queued:
            async with http.get(f"{url}/{json.loads(body)['event_id']}") as result:
                body = await result.read()
        return response.headers.get("x-sluice-request-id", ""), body

    async def _listen(self, stack: AsyncExitStack, version: str) -> str:
        runner = web.ServerRunner(web.Server(Server(self.shape, version).handle, access_log=None))
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        return f"http://127.0.0.1:{runner.addresses[0][1]}"

    async def _draft(self, stable: str, candidate: str, version: str) -> None:
        shape, rows = self.shape, [next(self.rows) for _ in range(4)]
        words = ["--url", stable + fill(shape.path, rows[0]), *shlex.split(shape.options)]
        if shape.sends == UPLOAD:
            (self.site.folder / "photo.jpg").write_bytes(b"\xff\xd8 %d \0" % rows[0])
            words += ["--request", "file=@photo.jpg"]
        elif shape.body:
            file = self.site.folder / f"{shape.name}.requests"
            file.write_text("\n".join(fill(shape.body, row) for row in rows))
            words += ["--request", file.name]
        if self.gate == "quality":
            words += ["--classes", ",".join(map(str, shape.classes))] * bool(shape.classes)
            words += ["--allow-mirroring"]
        words += ["--candidate", candidate, "--candidate-version", version]
        await self.site.run("rollout", "init", shape.name, *words)

    async def _apply(self, version: str, url: str) -> None:
        file = self.site.folder / f"{self.shape.name}.yaml"
        manifest = yaml.safe_load(file.read_text())
        manifest["spec"]["model"] |= {"version": version, "url": url}
        file.write_text(yaml.safe_dump(manifest))
        if secret := manifest["spec"]["model"].get("secretName"):
            hosts = self.site.folder / "home" / "secrets" / secret / "SLUICE_RELAY_HOSTS"
            hosts.write_text(f"{hosts.read_text()},{url}")
        self.running = {"stable", *[version] * (self.gate == "feedback" or version == "better")}
        await self.site.run("apply", "-f", file.name)

    async def _judge(self, version: str) -> int:
        """Send traffic until there is a verdict, and return the number of requests."""
        deadline, requests = time.monotonic() + TIME_LIMIT, 0
        while time.monotonic() < deadline:
            view = self.site.view(self.shape.name)
            if verdict := self._find_verdict(view, version):
                if verdict != ("Safe" if version == "better" else "Harm"):
                    raise TrialError(f"{version}: {verdict}")
                return requests
            if (view.get("step") or {}).get("title") == "analysis":
                await self._send_traffic()
                requests += CALLERS * BATCH
            await asyncio.sleep(3 if self.gate == "feedback" else 1.5)
        raise TrialError(f"{version}: no verdict: {view.get('message')}")

    def _find_verdict(self, view: dict[str, Any], version: str) -> str:
        for past in view.get("history", ()):
            if past["uri"].endswith(f"#{version}"):
                is_harm = re.search(rf"\b{self.gate}\b", past["cause"].partition(":")[0])
                return "Harm" if is_harm else str(past["cause"])
        if view.get("phase") in {"Paused", "Failed"}:
            return str(view["message"])
        is_current = view.get("candidate") and view["models"][view["candidate"]].endswith(version)
        awaited = (one for one in view.get("gates", ()) if one["name"] in {self.gate, "unrated"})
        return "Safe" if is_current and {one["verdict"] for one in awaited} == {"Safe"} else ""

    async def _send_traffic(self) -> None:
        async def call_often() -> list[dict[str, Any]]:
            return [one for _ in range(BATCH) for one in await self._call_and_record()]

        found = await asyncio.gather(*(call_often() for _ in range(CALLERS)))
        url = f"{self.site.gateway}/v1/{'labels' if self.gate == 'quality' else 'events'}"
        records = [one | {"at": time.time()} for part in found for one in part]
        async with self.site.http.post(url, json={"records": records}) as response:
            if not response.ok:
                raise TrialError(await response.text())

    async def _call_and_record(self) -> list[dict[str, Any]]:
        shape, row = self.shape, next(self.rows)
        rows, (request, body) = [row, row + 1][: 1 + ("NEXT" in shape.body)], await self.call(row)
        if not request or body not in (b"".join(respond(shape, v, rows)) for v in self.running):
            raise TrialError(f"a caller got {body[:200]!r} with the ID {request!r}")
        if self.gate == "quality":
            return [
                {"request_id": request, "row": place, "label": find_truth(shape, one)}
                for place, one in enumerate(rows)
            ]
        is_liked = str(find_truth(shape, row)).encode() in body
        event = {"event_id": request, "request_id": request, "name": "feedback"}
        return [event | {"value": int(is_liked)}] * (is_liked or "rating" in shape.options)


def save(name: str, rows: Sequence[dict[str, Any]]) -> None:
    """Write the results to `build/bench`."""
    (folder := ROOT / "build" / "bench").mkdir(parents=True, exist_ok=True)
    (folder / f"gauntlet-{name}.json").write_text(json.dumps(rows, indent=2) + "\n")


async def try_all(shapes: Sequence[Shape], versions: Sequence[str]) -> list[dict[str, Any]]:
    """Run a few trials at a time, because each needs the memory of two relays."""

    async def try_one(shape: Shape) -> dict[str, Any]:
        async with places:
            return await Trial(site, shape).run(versions)

    places = asyncio.Semaphore(AT_ONCE)
    async with start_sluice(CREDENTIALS) as site:
        return await asyncio.gather(*map(try_one, shapes))


def main() -> int:
    """Run the trials, and print and save the results."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="repository owners in lower case (default: all)")
    parser.add_argument("--quick", action="store_true", help="try only the worse versions")
    given = parser.parse_args()
    shapes = [one for one in SHAPES if one.name in given.names or not given.names]
    rows = asyncio.run(try_all(shapes, ["worse"] if given.quick else ["worse", "better"]))
    save("applications", rows)
    failed = sum("problem" in one for one in rows)
    print(f"{len(rows) - failed} of {len(rows)} applications reached the right verdicts")
    return int(failed > (0 if given.names else len(SHAPES) - NEEDED))


if __name__ == "__main__":
    sys.exit(main())
