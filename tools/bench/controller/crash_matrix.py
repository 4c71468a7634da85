"""Check that crashes and faults never cause a wrong traffic weight or a stuck rollout.

`python tools/bench/controller/crash_matrix.py [--runs 10000] [--seed 1] [--quick]`

The real reconciler, recorder and Seldon engine run on an in-memory API server with planned faults.
The contract suite checks that server against the real one.

Every scenario first runs without faults. Then its operator is killed before, during and after the
effect of each call. The remaining runs inject random faults: errors before and after the effect,
late requests, outages, watches that lag, lose or repeat events or restart from stale lists, two
active operators, clock skew, and an unavailable Prometheus, Seldon or router. An oracle checks the
API server's log.

Prints a table and writes build/bench/crash_matrix.json. Exits with 1 if a weight was wrong or a
rollout was stuck.
"""

import argparse
import json
import logging
import os
import platform
import random
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.kube.faults import FaultPlan, Strike  # type: ignore[import-not-found]  # noqa: E402
from support.kube.watch import WatchFaults  # type: ignore[import-not-found]  # noqa: E402
from support.operator.storm import Storm, Weather  # type: ignore[import-not-found]  # noqa: E402
from support.operator.story import STORIES  # type: ignore[import-not-found]  # noqa: E402

VERSIONS = ("2.6.0", "2.10.2", "1.17.1")
"""Seldon versions. The last is Seldon Core 1, which has one object for models and traffic."""
SYSTEMATIC = ("2.6.0", "1.17.1")
STALE = WatchFaults(lag=3, drop=0.1, duplicate=0.2, relist=0.1, stale=10)
SHARES = (0.0, 0.05, 0.2)
CHUNK = 20


@dataclass(frozen=True, slots=True)
class Case:
    """One run, small enough to be sent to another process."""

    kind: str
    seed: int
    story: str
    kill_at: int = 0
    strike: str = Strike.BEFORE
    version: str = "2.6.0"


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one run."""

    case: Case
    wrong: tuple[str, ...]
    stuck: str
    kills: int
    calls: int
    passes: int


def systematic(lengths: dict[tuple[str, str], int]) -> Iterator[Case]:
    """Yield a case that kills the operator at each call, for each scenario and Seldon version."""
    for (story, version), calls in lengths.items():
        for kill_at in range(1, calls + 1):
            for strike in Strike:
                yield Case("kill at each call", kill_at, story, kill_at, strike, version)


def storms(seed: int) -> Iterator[Case]:
    """Yield an endless sequence of cases with random faults."""
    while True:
        chance = random.Random(seed)
        version = chance.choice(VERSIONS)
        yield Case("storm", seed, chance.choice(sorted(STORIES)), version=version)
        seed += 1


def weather_of(case: Case) -> object:
    """Return the faults to inject in a case."""
    if case.kind != "storm":
        plan = FaultPlan(kill_at=case.kill_at, kill=Strike(case.strike))
        return Weather(plan=plan, calm_after=100)
    chance = random.Random(case.seed)
    plan = FaultPlan(
        kill_at=chance.choice([0, *[chance.randrange(1, 40)] * 4]),
        kill=chance.choice(list(Strike)),
        before=chance.choice(SHARES),
        after=chance.choice(SHARES),
        late=chance.choice(SHARES),
        outages=chance.choice([(), (range(20, 40),)]),
    )
    return Weather(
        plan=plan,
        watch=chance.choice([WatchFaults(), STALE]),
        operators=chance.choice([1, 1, 2]),
        clock_jumps=chance.random() < 0.3,
        killed_again=0.95,
        life=25,
        calm_after=120,
        longest=900,
    )


def run(case: Case) -> Result:
    """Run one case and check its result."""
    logging.disable(logging.CRITICAL)
    storm = Storm(case.seed, STORIES[case.story], weather_of(case), case.version)
    end = storm.run()
    return Result(case, tuple(end.wrong), end.stuck, end.kills, end.calls, end.passes)


def cases(runs: int, seed: int) -> Iterator[Case]:
    """Return the requested number of cases."""
    plain = [Case("no faults", 1, story, version=v) for story in STORIES for v in SYSTEMATIC]
    lengths = {(one.story, one.version): run(one).calls for one in plain}
    planned = list(systematic(lengths))
    if len(planned) > runs // 2:
        planned = planned[:: -(-len(planned) // (runs // 2))]
    yield from plain
    yield from planned
    endless = storms(seed)
    for _ in range(runs - len(planned) - len(plain)):
        yield next(endless)


def show(results: list[Result]) -> None:
    """Print the table and any violations."""
    print(f"{'':20}{'runs':>8}{'kills':>8}{'calls':>10}{'passes':>10}{'wrong':>7}{'stuck':>7}")
    for kind in ("no faults", "kill at each call", "storm"):
        mine = [one for one in results if one.case.kind == kind]
        sums = [sum(getattr(one, name) for one in mine) for name in ("kills", "calls", "passes")]
        wrong = sum(1 for one in mine if one.wrong)
        stuck = sum(1 for one in mine if one.stuck)
        row = "".join(f"{number:>10}" for number in sums[1:])
        print(f"{kind:20}{len(mine):>8}{sums[0]:>8}{row}{wrong:>7}{stuck:>7}")
    for one in [one for one in results if one.wrong or one.stuck][:20]:
        print(f"{one.case}: {'; '.join(one.wrong[:2])} {one.stuck}")


def options() -> argparse.Namespace:
    """Parse the command-line options."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", maxsplit=1)[0])
    parser.add_argument("--runs", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--workers", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--quick", action="store_true", help="200 runs")
    given = parser.parse_args()
    given.runs = 200 if given.quick else given.runs
    return given


def summary(results: list[Result], seed: int, seconds: float) -> dict[str, object]:
    """Return the results to save."""
    wrong, stuck = ([one for one in results if getattr(one, what)] for what in ("wrong", "stuck"))
    return {
        "name": "crash_matrix",
        "runs": len(results),
        "seed": seed,
        "seconds": round(seconds, 1),
        "machine": f"{platform.platform()}, {os.cpu_count()} cores",
        "kills": sum(one.kills for one in results),
        "calls": sum(one.calls for one in results),
        "stories": dict(Counter(one.case.story for one in results)),
        "versions": dict(Counter(one.case.version for one in results)),
        "claims": [
            {"claim": "no wrong weight, no promotion without verdict", "holds": not wrong},
            {"claim": "nothing is stuck", "holds": not stuck},
        ],
        "bad": [asdict(one) for one in [*wrong, *stuck]],
    }


def main() -> int:
    """Run, print and save the cases. Return 1 if a weight was wrong or a rollout was stuck."""
    given = options()
    began = time.monotonic()
    results: list[Result] = []
    with ProcessPoolExecutor(given.workers) as pool:
        for result in pool.map(run, cases(given.runs, given.seed), chunksize=CHUNK):
            results.append(result)
            if len(results) % 500 == 0:
                spent = time.monotonic() - began
                print(f"{len(results)} of {given.runs} runs, {spent:.0f} s", flush=True)
    show(results)
    whole = summary(results, given.seed, time.monotonic() - began)
    file = ROOT / "build" / "bench" / "crash_matrix.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(whole, indent=2))
    bad = sum(1 for one in results if one.wrong or one.stuck)
    print(f"{len(results)} runs, seed {given.seed}, {whole['kills']} kills: {bad} bad; {file}")
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main())
