"""Measure what `spec.access` blocks and what it costs, on the local Envoy and the real runtime.

- Every invalid credential must be rejected on every route, with API tokens, OIDC and both.
- The median latency is measured with each type of check, alternately.
- The p99 latency of four clients at 25 requests per second is measured alone, and while a fifth
  floods eight connections and ignores `Retry-After`, alternately with and without a rate limit.

Usage: `python tools/bench/serving/access.py [--quick]`; writes build/bench/access.json, and exits
with 1 if a claim does not hold. Run it on a quiet machine: all clients share its cores with the
servers.
"""

import argparse
import asyncio
import json
import multiprocessing
import os
import platform
import re
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from http import HTTPStatus
from itertools import product, repeat
from pathlib import Path
from typing import Any

import numpy as np
from sluice_components.compile import compile_model
from sluice_components.serving_test.runtime import find_serving_python
from sluice_core.types import DesiredTraffic, Revision
from sluice_ledger.url import sqlite_url
from sluice_operator.local.runtime import ServingRuntime

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.gateway.access_world import (  # type: ignore[import-not-found]  # noqa: E402
    AccessWorld,
    list_bad_credentials,
    list_requests,
)
from support.gateway.identity_provider import (  # type: ignore[import-not-found]  # noqa: E402
    IdentityProvider,
)
from support.local.engine_world import (  # type: ignore[import-not-found]  # noqa: E402
    LOAN,
    local_engine,
)
from support.models.packages import (  # type: ignore[import-not-found]  # noqa: E402
    LOAN_CONTRACT,
    loan_model,
    loan_package,
    loans,
)

RESULT = ROOT / "build" / "bench" / "access.json"
NAME, REVISION = "loans", "loans-one"
SEED = 17
CLIENTS, CLIENT_RATE, GREEDY_CONNECTIONS = 4, 25, 8
LIMITS = {"perClient": {"requests": 50, "burst": 10}}
NO_LIMITS = {"perClient": {"requests": 10**6}, "total": {"requests": 10**6}}
SETTLE_SECONDS = 0.3
"""Time for Envoy to read a changed file, or for a flood to start."""
MAX_RATIO = 2.0

Sample = tuple[int, float]
"""Status and milliseconds."""


@dataclass(frozen=True, slots=True)
class Client:
    """A minimal HTTP client. A library would use more CPU than the gateway does."""

    url: str
    token: str

    async def ask(self, pauses: Iterable[float], seconds: float) -> list[Sample]:
        """Send one request after each pause, reusing the connection while it stays open."""
        host, port = self.url.removeprefix("http://").split(":")
        body = json.dumps(LOAN)
        request = (
            f"POST /v2/models/{NAME}/infer HTTP/1.1\r\nhost: {host}\r\n"
            f"authorization: Bearer {self.token}\r\ncontent-type: application/json\r\n"
            f"content-length: {len(body)}\r\n\r\n{body}"
        ).encode()
        samples, end = [], time.perf_counter() + seconds
        reader, writer = await asyncio.open_connection(host, port)
        for pause in pauses:
            await asyncio.sleep(pause)
            if (start := time.perf_counter()) > end:
                break
            writer.write(request)
            head = await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(int(re.findall(rb"\ncontent-length: (\d+)", head)[0]))
            samples.append((int(head.split()[1]), (time.perf_counter() - start) * 1e3))
            if b"connection: close" in head:
                writer.close()
                reader, writer = await asyncio.open_connection(host, port)
        writer.close()
        return samples


def main() -> int:
    """Measure, print and save the results. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="smoke test with one round")
    turns = 1 if parser.parse_args().quick else 6
    # forked before the engine starts its threads
    pool = ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
    pool.submit(os.getpid).result()
    with pool, tempfile.TemporaryDirectory() as scratch:
        folder, runtime = Path(scratch), ServingRuntime(python=find_serving_python())
        with local_engine(folder, runtime, sqlite_url(folder / "ledger.db")) as (engine, url):
            world, provider = AccessWorld(folder, engine, url), IdentityProvider()
            digest = _build_package(folder / "package")
            for name in ("other", NAME):
                revision = Revision(name=f"{name}-one", uri=str(folder / "package"), digest=digest)
                world.apply(name, tokens={}, oidc=provider.build_oidc(name))
                world.settle(name, DesiredTraffic(stable=revision))
            figures = {
                "bad_requests_by_status": _count_refusals(world, provider),
                "p50_ms_by_check": _measure_cost(world, provider, turns),
                "others": _measure_flood(world, pool, turns),
            }
    return _report(figures)


def _build_package(folder: Path) -> str:
    """Build a compiled package, because a slow model would hide the gateway's overhead."""
    model = loan_model()
    if reason := compile_model(model, LOAN_CONTRACT, loans(), folder).reason:
        raise SystemExit(reason)
    return str(loan_package(folder, model))


def _configure(world: AccessWorld, **access: Any) -> None:
    world.apply(NAME, **access)
    time.sleep(SETTLE_SECONDS)


def _run(clients: list[tuple[Client, Iterable[float]]], seconds: float) -> list[Sample]:
    async def gather() -> list[list[Sample]]:
        return await asyncio.gather(*(client.ask(pauses, seconds) for client, pauses in clients))

    return [sample for samples in asyncio.run(gather()) for sample in samples]


def _count_refusals(world: AccessWorld, provider: IdentityProvider) -> Counter[int]:
    valid, foreign = (world.create_token(name, "shop") for name in (NAME, "other"))
    world.await_status(200, "other", foreign)
    revoked = world.create_revoked_token(NAME)
    bad = list_bad_credentials(NAME, provider, valid=valid, revoked=revoked, foreign=foreign)
    tokens: dict[str, Any] = {"tokens": {}}
    oidc = {"oidc": provider.build_oidc(NAME)}
    statuses: Counter[int] = Counter()
    for access, good in ((tokens, valid), (oidc, provider.sign(NAME)), (tokens | oidc, valid)):
        _configure(world, **access)
        world.await_status(200, NAME, good)
        for credentials, (method, path, extra) in product(
            bad.values(), list_requests(NAME, REVISION)
        ):
            statuses[world.send(method, path, credentials | extra).status] += 1
    return statuses


def _measure_cost(world: AccessWorld, provider: IdentityProvider, turns: int) -> dict[str, float]:
    checked = {"tokens": {}, "oidc": provider.build_oidc(NAME), "limits": NO_LIMITS}
    arms = {
        "none": ({}, "unused"),
        "API token and limits": (checked, world.create_token(NAME, "cost")),
        "JWT and limits": (checked, provider.sign(NAME)),
    }
    samples: dict[str, list[Sample]] = defaultdict(list)
    for _, (arm, (access, token)) in product(range(turns), arms.items()):
        _configure(world, **access)
        samples[arm] += _run([(Client(world.url, token), repeat(0))], 0.4)
    return {arm: _summarize(found)["p50_ms"] for arm, found in samples.items()}


def _flood(client: Client, seconds: float) -> Counter[int]:
    samples = _run([(client, repeat(0))] * GREEDY_CONNECTIONS, seconds)
    return Counter(status for status, _ in samples)


def _measure_flood(world: AccessWorld, pool: ProcessPoolExecutor, turns: int) -> dict[str, Any]:
    rng = np.random.default_rng(SEED)
    greedy, *others = (
        Client(world.url, world.create_token(NAME, f"client-{i}")) for i in range(CLIENTS + 1)
    )
    arms = {"alone": (LIMITS, 2.5), "flood": (LIMITS, 2.5), "flood, no limit": (NO_LIMITS, 1.0)}
    samples: dict[str, list[Sample]] = defaultdict(list)
    flooded: dict[str, Counter[int]] = defaultdict(Counter)
    for _, (arm, (limits, seconds)) in product(range(turns), arms.items()):
        _configure(world, tokens={}, limits=limits)
        flood = pool.submit(_flood, greedy, 0 if arm == "alone" else seconds + SETTLE_SECONDS)
        time.sleep(SETTLE_SECONDS)
        samples[arm] += _run(
            [(one, rng.uniform(0, 2 / CLIENT_RATE, 1000)) for one in others], seconds
        )
        flooded[arm] += flood.result()
    return {arm: _summarize(samples[arm]) | {"greedy_by_status": flooded[arm]} for arm in arms}


def _summarize(samples: list[Sample]) -> dict[str, Any]:
    if failed := Counter(status for status, _ in samples if status != HTTPStatus.OK):
        raise SystemExit(f"clients within their limit had failed requests: {dict(failed)}")
    p50, p99 = np.percentile([ms for _, ms in samples], (50, 99)).round(3)
    return {"requests": len(samples), "p50_ms": p50, "p99_ms": p99}


def _report(figures: dict[str, Any]) -> int:
    statuses, others = figures["bad_requests_by_status"], figures["others"]
    answered = statuses.total() - sum(statuses[refusal] for refusal in (400, 401, 403, 404))
    ratio = others["flood"]["p99_ms"] / others["alone"]["p99_ms"]
    claims = [
        {
            "claim": f"{answered} of {statuses.total()} requests with an invalid token were served",
            "holds": answered == 0,
        },
        {
            "claim": f"while one client floods the gateway, the others' p99 is {ratio:.2f} times"
            f" the baseline, at most {MAX_RATIO:.0f}",
            "holds": bool(ratio <= MAX_RATIO),
        },
    ]
    machine = {"python": platform.python_version(), "cpus": os.cpu_count()}
    about = {"name": "access", "seed": SEED, "machine": machine, "load_average": os.getloadavg()[0]}
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    RESULT.write_text(json.dumps(about | figures | {"claims": claims}, indent=2) + "\n")
    for title, rows in figures.items():
        print(title, *(f"  {name!s:22}{json.dumps(row)}" for name, row in rows.items()), sep="\n")
    for claim in claims:
        print(f"{'holds' if claim['holds'] else 'FAILS'}: {claim['claim']}")
    return 0 if all(claim["holds"] for claim in claims) else 1


if __name__ == "__main__":
    sys.exit(main())
