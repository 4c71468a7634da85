"""Measure how well a backend protects stable's clients from a candidate.

`SLUICE_STACK_BACKEND=Kubernetes python tools/bench/stack/backends.py [PART...]`

Needs the test node with the images of `make parts`. With `SeldonV2`, it uses Seldon or its double
as `seldon.py` describes. The parts are `shadows`, `canaries`, `split` and `rollbacks`.

Writes build/bench/backends-BACKEND.json, and exits with 1 if a claim does not hold.
"""

import argparse
import gc
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import Any

import numpy as np
from scipy.stats import binomtest

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from claims import print_claims, write_result
from support.gateway.users import Answer, describe_failures  # type: ignore[import-not-found]
from support.local.packages import COMMON, RARE, asking  # type: ignore[import-not-found]
from support.stack.backends import HALF, Served, install_cluster, upload_faulty  # type: ignore[import-not-found]
from support.stack.installation import BACKEND  # type: ignore[import-not-found]

Claims = Iterator[tuple[str, bool]]
RATE, SECONDS, ROLLBACKS, SPLIT_REQUESTS = 30, 25, 20, 10_000
ERRORS = {"name": "errors", "metric": "ErrorRate", "margin": "2"}
FIGURES: dict[str, Any] = {}


def build_policy(*steps: dict[str, Any], gates: Sequence[dict[str, Any]] = ()) -> dict[str, Any]:
    """Return a policy that stays paused after these steps."""
    strategy = {"type": "Canary", "ungated": not gates, "steps": [*steps, {"pause": {}}]}
    return {"strategy": strategy, "gates": [*gates]}


def note(name: str, **figures: Any) -> None:
    """Keep and print one row."""
    FIGURES[name] = figures
    print(name, figures, flush=True)


def restore(served: Served, stable: str) -> None:
    """End the rollout."""
    served.apply(stable)
    served.until_phase("Healthy")


def send(served: Served, region: str) -> tuple[float, dict[str, str]]:
    """Return the p99 in milliseconds and the failures of a period of requests."""
    users = served.create_users(RATE, region)
    gc.disable()  # a full collection in this process would count as the server's latency
    with users.running():
        time.sleep(SECONDS)
    gc.enable()
    answers = users.take_answers()
    return round(
        1000 * float(np.quantile([one.seconds for one in answers], 0.99)), 1
    ), describe_failures(answers)


def shadows(served: Served, stable: str) -> Claims:
    """Compare stable's latency before and during a faulty shadow, which no gate removes."""
    for fault in ("slow", "hangs", "crashes"):
        policy = build_policy(
            {"pause": {}}, {"mirror": {"percent": 100}}, {"pause": {}}, {"setWeight": 1}
        )
        served.apply(upload_faulty(served.cluster.shelf, fault), policy)
        served.until(lambda status: status["phase"] == "Paused")
        before, _ = send(served, RARE)
        served.act("resume")
        served.until(
            lambda status: status["phase"] == "Paused" and status["traffic"]["mirrorPercent"]
        )
        during, failures = send(served, RARE)
        note(f"shadow {fault}", p99_before=before, p99_during=during, failures=failures)
        yield f"shadow {fault}: p99 within twice the baseline", during <= 2 * before
        yield f"shadow {fault}: no request fails", not failures
        restore(served, stable)


def canaries(served: Served, stable: str) -> Claims:
    """Give faulty candidates 20% of the traffic, a tenth of which triggers their fault."""
    analysis = {"analysis": {"gates": ["errors"], "minDuration": "9m", "maxDuration": "10m"}}
    for fault in ("fails", "hangs", "crashes"):
        groups = served.create_users(0.9 * RATE, COMMON), served.create_users(0.1 * RATE, RARE)
        uri = upload_faulty(served.cluster.shelf, fault)
        with groups[0].running(), groups[1].running():
            served.apply(uri, build_policy({"setWeight": 20}, analysis, gates=[ERRORS]))
            last = served.until_phase("RolledBack")["history"][-1]
        failed = [one for users in groups for one in users.take_answers() if one.status != 200]
        note(f"canary {fault}", failed=len(failed), cause=last["cause"][:120])
        revisions = {one.revision for one in failed}
        yield f"canary {fault}: only the candidate fails", revisions == {last["revision"]["name"]}
        restore(served, stable)


def split(served: Served, stable: str) -> Claims:
    """Count the candidate's share at weight 10, and after its rollback."""

    def ask(headers: dict[str, str]) -> str:
        path = f"/v2/models/{served.name}/infer"
        answer = served.cluster.gateway.post(path, json=asking(COMMON), headers=headers)
        return str(answer.raise_for_status().json()["parameters"]["revision"])

    served.apply(served.cluster.shelf.lay("tenth"), build_policy({"setWeight": 10}))
    candidate = served.until_weight(10)["candidate"]["name"]
    with ThreadPoolExecutor(3) as pool:
        share = list(pool.map(ask, [{}] * SPLIT_REQUESTS)).count(candidate)
    note("split", requests=SPLIT_REQUESTS, candidate=share)
    bounds = binomtest(share, SPLIT_REQUESTS).proportion_ci(0.999)
    yield "the share is within binomial bounds", bool(bounds.low <= 1 / 10 <= bounds.high)
    restore(served, stable)
    sticky = [{"x-sluice-route": candidate}, *({"x-sluice-user": f"u{n}"} for n in range(500))]
    yield "after the rollback, it gets no sticky request", candidate not in map(ask, sticky)


def rollbacks(served: Served, stable: str) -> Claims:
    """Time the candidate's last response from the operator's decision."""
    uri, users = served.cluster.shelf.lay("brief"), served.create_users(RATE)
    seconds, failures = list[float](), dict[str, str]()
    with users.running():
        for _ in range(ROLLBACKS):
            served.apply(uri, HALF)
            status = served.until_weight(50)
            time.sleep(1)
            restore(served, stable)
            time.sleep(1)
            answers = users.take_answers()
            failures |= describe_failures(answers)
            seconds.append(find_delay(served, status, answers))
    p95 = round(float(np.quantile(seconds, 0.95)), 2)
    note("rollbacks", p95=p95, seconds=sorted(seconds), failures=failures)
    yield "a rollback takes at most 5 s (p95)", p95 <= 5
    yield "no request fails during rollbacks", not failures


def find_delay(served: Served, status: dict[str, Any], answers: Sequence[Answer]) -> float:
    """Return the seconds from an attempt's recorded rollback to its last response."""
    run = served.cluster.stack.get("rolloutrun", f"{served.name}-{status['attempt']}")
    decided = next(
        one["at"] for one in run["status"]["decisions"] if one["reason"] == "RollingBack"
    )
    own = (one for one in answers if one.revision == status["candidate"]["name"])
    last = max(one.sent.timestamp() + one.seconds for one in own)
    return round(float(last - datetime.fromisoformat(decided).timestamp()), 2)


def main() -> int:
    """Measure, print and save the results."""
    parts = {one.__name__: one for one in (rollbacks, split, canaries, shadows)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", default=[*parts])
    chosen, backend = [parts[name] for name in parser.parse_args().parts], BACKEND or "Kubernetes"
    with (
        tempfile.TemporaryDirectory(prefix="sluice-backends-") as folder,
        install_cluster(Path(folder)) as cluster,
        cluster.deployment("measured", backend) as served,
    ):
        restore(served, stable := cluster.shelf.lay("stable"))
        claims = dict(print_claims(claim for part in chosen for claim in part(served, stable)))
    return write_result(f"backends-{backend}", claims, **FIGURES)


if __name__ == "__main__":
    sys.exit(main())
