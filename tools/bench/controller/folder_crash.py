"""Check that killing `sluice up` at any write causes no wrong weight and no stuck rollout.

`python tools/bench/controller/folder_crash.py [--kills 10000] [--jobs N]`

The real reconciler runs on a state directory in a simulated environment. It is killed before,
during and after each of its writes, and then repeatedly after a few more writes. This repeats with
new seeds until the requested number of kills is reached. Prints the totals and writes
build/bench/folder_crash.json. Exits with 1 if a run went wrong.
"""

import argparse
import json
import logging
import os
import random
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from itertools import count
from pathlib import Path

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from support.local.killed import Ending, Strike, play  # type: ignore[import-not-found]  # noqa: E402

Case = tuple[bool, int, str, int]
"""Whether the candidate is good, the write to kill at, the timing of the kill, and the seed."""


AGAIN = 5
"""Number of additional kills after the first."""
LONGEST_GAP = 10
"""Maximum number of writes between kills. A whole canary takes about forty."""


def run(case: Case) -> tuple[Case, Ending]:
    """Run a case, and return it with its result."""
    logging.disable(logging.CRITICAL)
    good, kill_at, strike, seed = case
    chance = random.Random(f"{case}")
    gaps = [chance.randint(1, LONGEST_GAP) for _ in range(AGAIN)]
    return case, play(good=good, kill_at=kill_at, strike=Strike(strike), seed=seed, gaps=gaps)


def worlds(points: list[tuple[bool, int, str]]) -> Iterator[list[Case]]:
    """Yield the cases for all kill points of the scenario, one seed at a time."""
    for seed in count(1):
        yield [(*point, seed) for point in points]


def play_world(processes: ProcessPoolExecutor, world: list[Case]) -> Iterator[Ending]:
    """Return the results of one seed's cases, and print violations immediately."""
    for case, ending in processes.map(run, world, chunksize=10):
        if ending.wrong:
            print(f"{case}: {ending.wrong}", flush=True)
        yield ending


def play_until(kills: int, points: list[tuple[bool, int, str]], jobs: int | None) -> list[Ending]:
    """Run one seed after another until the number of kills is reached."""
    endings: list[Ending] = []
    with ProcessPoolExecutor(jobs) as processes:
        for world in worlds(points):
            endings += play_world(processes, world)
            done = sum(one.kills for one in endings)
            print(f"{done:,} kills", file=sys.stderr, flush=True)
            if done >= kills:
                break
    return endings


def main() -> int:
    """Print the number of kills and of failed runs."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", maxsplit=1)[0])
    parser.add_argument("--kills", type=int, default=10_000)
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    given = parser.parse_args()
    logging.disable(logging.CRITICAL)
    writes = {good: play(good=good).writes for good in (True, False)}
    points = [
        (good, kill_at, strike.value)
        for good, number in writes.items()
        for kill_at in range(1, number + 1)
        for strike in Strike
    ]
    endings = play_until(given.kills, points, given.jobs)
    told = {
        "runs": len(endings),
        "kills": sum(one.kills for one in endings),
        "points": len(points),
        "wrong": sum(1 for one in endings if one.wrong),
    }
    print(", ".join(f"{number:,} {name}" for name, number in told.items()))
    out = ROOT / "build" / "bench" / "folder_crash.json"
    out.parent.mkdir(parents=True, exist_ok=True)
    out.write_text(json.dumps(told))
    return 1 if told["wrong"] else 0


if __name__ == "__main__":
    sys.exit(main())
