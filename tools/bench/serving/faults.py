"""Test a candidate that raises, hangs, exhausts memory or is killed, with and without fallback.

`python tools/bench/serving/faults.py [--quick] [--seed 1]`

The benchmark uses a real Envoy, server and controller. Users send 40 requests per second, half of
them to the candidate, which works until its fault begins. The responses that users received are
compared with the gates' counts and with the ledger. Writes build/bench/faults.json, and exits with
1 if a claim does not hold.
"""

import argparse
import json
import random
import resource
import sqlite3
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import cloudpickle  # type: ignore[import-untyped]
import httpx
from sluice_core.types import GateQuery
from sluice_operator.evidence.envoy import EnvoyEvidence

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.eventually import eventually  # type: ignore[import-not-found]  # noqa: E402
from support.local.world import WATCHED_HALF, Laptop, laptop_in  # type: ignore[import-not-found]  # noqa: E402
from support.models.packages import seal_loans, write_model  # type: ignore[import-not-found]  # noqa: E402
from support.serving.loan_requests import one_loan  # type: ignore[import-not-found]  # noqa: E402

FAULTS = ("raises", "hangs", "eats memory", "is killed")
FALLBACK = {"timeout": "1s"}
SLO = {"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.2"}
PLAN = WATCHED_HALF | {"gates": [*WATCHED_HALF["gates"], SLO]}
PER_SECOND = 40
HEALTHY_REQUESTS = 40
SPARE_BYTES = 256 * 2**20
"""Memory that a leaking model can allocate beyond what its server already uses."""
EATEN: list[bytearray] = []
PATIENCE_SECONDS = 40.0
LOAN = one_loan()
Row = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """The response that one user received."""

    request_id: str
    status: int
    """The HTTP status, or 0 if there was no response."""
    revision: str
    """The revision that the request was first routed to."""
    is_fallback: bool
    seconds: float

    @property
    def is_own(self) -> bool:
        """Whether the response came from the revision that the request was routed to."""
        return self.status == httpx.codes.OK and not self.is_fallback


class GateCounts:
    """Sums the windows of an error gate, and continues after the controller's verdict."""

    def __init__(self, laptop: Laptop, stable: str, candidate: str) -> None:
        bootstrap = json.loads((laptop.home.root / "envoy" / "bootstrap.json").read_text())
        port = bootstrap["admin"]["address"]["socket_address"]["port_value"]
        self._source = EnvoyEvidence(f"http://127.0.0.1:{port}")
        self._queries = [
            GateQuery(
                gate=one, metric="ErrorRate", comparison="Relative", stable=one, candidate=one
            )
            for one in (stable, candidate)
        ]
        self.total: Counter[str] = Counter()
        self.bad: Counter[str] = Counter()
        self.poll()

    def poll(self) -> None:
        """Poll the counts. Call it often, because Envoy soon forgets an idle revision."""
        for i, window in enumerate(self._source.windows("loans", tuple(self._queries))):
            self._queries[i] = replace(self._queries[i], cursor=window.cursor)
            if window.candidate is not None:
                self.total[window.gate] += window.candidate.total
                self.bad[window.gate] += window.candidate.bad

    def close(self) -> None:
        """Close the connection."""
        self._source.close()


def main() -> int:
    """Run one attempt for each fault and setting, against the same stable revision."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--quick", action="store_true", help="smoke test with one fault")
    given = parser.parse_args()
    chance, rows = random.Random(given.seed), []
    with tempfile.TemporaryDirectory() as folder, laptop_in(Path(folder)) as laptop:
        laptop.apply(build_package(laptop.folder / "stable"), **PLAN)
        laptop.until_phase("Healthy")
        for fault in FAULTS[:1] if given.quick else FAULTS:
            for has_fallback in (False, True):
                rows.append(run_attempt(laptop, fault, chance, has_fallback=has_fallback))
                print(json.dumps(rows[-1]), flush=True)
    claims = check_claims(rows)
    for claim, holds in claims.items():
        print(f"{'holds' if holds else 'FAILS'}: {claim}")
    if not given.quick:
        said = [{"claim": claim, "holds": holds} for claim, holds in claims.items()]
        record = {"name": "faults", "seed": given.seed, "rows": rows, "claims": said}
        target = ROOT / "build" / "bench" / "faults.json"
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(claims.values()) else 1


@dataclass(frozen=True)
class FaultyModel:
    """A model that responds immediately until the file `switch` exists."""

    fault: str
    switch: str
    classes_: tuple[int, ...] = (0, 1)

    def predict(self, frame: Any) -> list[int]:
        """Return a class for each row, or trigger the fault."""
        if Path(self.switch).exists():
            if self.fault == "raises":
                raise ValueError(self.fault)
            if self.fault == "eats memory":
                eat_memory()
            time.sleep(3600)
        return [0] * len(frame)


def build_package(folder: Path, fault: str = "") -> Path:
    """Build a package whose fault begins once the file `FOLDER.fault` exists."""
    write_model(folder, None)
    model = FaultyModel(fault, str(folder.with_suffix(".fault")))
    (folder / "model.pkl").write_bytes(cloudpickle.dumps(model))
    seal_loans(folder)
    return folder


def eat_memory() -> None:
    """Allocate memory until it runs out. The limit is set here, so it survives restarts."""
    if resource.getrlimit(resource.RLIMIT_AS)[0] == resource.RLIM_INFINITY:
        pages = int(Path("/proc/self/statm").read_text().split()[0])
        limit = pages * resource.getpagesize() + SPARE_BYTES
        resource.setrlimit(resource.RLIMIT_AS, (limit, limit))
    while True:
        EATEN.append(bytearray(2**24))


def begin_fault(laptop: Laptop, candidate: str, package: Path, fault: str) -> None:
    """Kill the candidate's server, or trigger its model's fault."""
    if fault == "is killed":
        laptop.kill(candidate)
    else:
        package.with_suffix(".fault").touch()


def run_attempt(laptop: Laptop, fault: str, chance: random.Random, *, has_fallback: bool) -> Row:
    """Send requests until the candidate is rolled back."""
    package = build_package(laptop.folder / f"{FAULTS.index(fault)}-{has_fallback}", fault)
    spec = PLAN | ({"fallback": FALLBACK} if has_fallback else {})
    candidate = laptop.apply(package, **spec)
    view = laptop.until(lambda one: candidate in (one["observed"] or {}).get("weights", ()))
    asked: list[Future[Answer]] = []
    with (
        closing(GateCounts(laptop, view["stable"], candidate)) as counts,
        httpx.Client(timeout=PATIENCE_SECONDS, limits=httpx.Limits(), trust_env=False) as client,
        ThreadPoolExecutor(1000) as users,
    ):

        def send(requests: int) -> None:
            for _ in range(requests):
                time.sleep(chance.expovariate(PER_SECOND))
                asked.append(users.submit(ask, client, laptop.url(), f"{candidate}-{len(asked)}"))
            counts.poll()

        send(HEALTHY_REQUESTS)
        begin_fault(laptop, candidate, package, fault)
        began = time.monotonic()
        while laptop.view()["weight"] and time.monotonic() - began < PATIENCE_SECONDS:
            send(4)
        seconds = time.monotonic() - began
        while wait(asked, timeout=0.005).not_done:
            counts.poll()
        counts.poll()
    if laptop.view()["weight"]:
        laptop.sluice("rollout", "abort", "loans")
    answers = [one.result() for one in asked]
    return {
        "fault": fault,
        "fallback": has_fallback,
        **count_answers(answers, counts),
        **compare_ledger(laptop, candidate, answers, may_lose=fault == "is killed"),
        "seconds_to_rollback": round(seconds, 1),
        "cause": laptop.until_phase("RolledBack")["history"][-1]["cause"],
    }


def ask(client: httpx.Client, url: str, request_id: str) -> Answer:
    """Send one request."""
    sent = time.monotonic()
    try:
        got = client.post(url, json=LOAN | {"id": request_id})
    except httpx.HTTPError:
        got = httpx.Response(0)
    assert not got.is_success or got.json()["id"] == request_id
    return Answer(
        request_id=request_id,
        status=got.status_code,
        revision=got.headers.get("x-sluice-failed") or got.headers.get("x-sluice-route", ""),
        is_fallback="x-sluice-fallback" in got.headers,
        seconds=time.monotonic() - sent,
    )


def count_answers(answers: list[Answer], counts: GateCounts) -> Row:
    """Compare the responses that users received with the counts reported to gates."""
    total = Counter(one.revision for one in answers)
    bad = Counter(one.revision for one in answers if not one.is_own)
    return {
        "requests": len(answers),
        "own": sum(one.is_own for one in answers),
        "fallbacks": sum(one.is_fallback for one in answers),
        "errors": sum(httpx.codes.is_server_error(one.status) for one in answers),
        "slowest_seconds": round(max(one.seconds for one in answers), 2),
        "counted_failures": counts.bad.total(),
        "counts_are_true": (counts.total, counts.bad) == (total, bad),
    }


def compare_ledger(laptop: Laptop, candidate: str, answers: list[Answer], *, may_lose: bool) -> Row:
    """Count extra and missing ledger rows. A killed server loses its last predictions."""
    own = {(one.request_id, one.revision) for one in answers if one.is_own}
    due = {one for one in own if not (may_lose and one[1] == candidate)}
    query = "SELECT request_id, revision FROM every_prediction WHERE request_id LIKE ?"
    with closing(sqlite3.connect(laptop.home.ledger_url.removeprefix("sqlite:///"))) as ledger:
        with suppress(AssertionError):
            eventually(lambda: due <= set(ledger.execute(query, (f"{candidate}-%",))), within=5)
        recorded = set(ledger.execute(query, (f"{candidate}-%",)))
    return {"ledger_extra": len(recorded - own), "ledger_missing": len(due - recorded)}


def check_claims(rows: list[Row]) -> dict[str, bool]:
    """Return each claim, and whether it holds."""
    guarded = [row for row in rows if row["fallback"]]
    requests, saved = sum(r["requests"] for r in rows), sum(r["fallbacks"] for r in guarded)
    slowest = max(row["seconds_to_rollback"] for row in rows)
    return {
        f"each of {requests} requests got a prediction or a 5xx": all(
            row["own"] + row["fallbacks"] + row["errors"] == row["requests"] for row in rows
        ),
        f"with fallback, no client got an error: stable served {saved} failed requests": all(
            row["fallbacks"] and not row["errors"] for row in guarded
        ),
        "the gates' counts of requests and failures equal what users saw, for both revisions": all(
            row["counts_are_true"] for row in rows
        ),
        "the ledger has the revisions' own predictions and no fallback responses": not any(
            row["ledger_extra"] or row["ledger_missing"] for row in rows
        ),
        f"the gate rolled back all {len(rows)} candidates within {slowest} s": all(
            row["cause"].startswith("Gate ") for row in rows
        ),
    }


if __name__ == "__main__":
    sys.exit(main())
