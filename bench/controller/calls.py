"""What does the pass call that gives a new model its first requests, and how often?

`python bench/controller/calls.py [--all]`

A ModelDeployment on an API server in memory gets a second model; the pass of the reconciler that
gives it 10 % is traced. Prints the functions of the operator that run more than once, and how many
there are in how many files; exit 1 if something runs twice that needs to run only once.
"""

import sys
from argparse import ArgumentParser
from collections import Counter
from pathlib import Path
from types import FrameType
from typing import Any

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from support.operator.storm import Storm, Weather  # type: ignore[import-not-found]  # noqa: E402
from support.operator.story import STORIES  # type: ignore[import-not-found]  # noqa: E402

SOURCE = f"{ROOT}/operator/src/sluice_operator/"
ONCE = (
    "api/defaults.py apply_defaults",
    "rollout/conditions.py build_conditions",
    "rollout/gates.py build_queries",
    "rollout/reconcile.py reconcile",
    "seldon/v2.py render",
    "seldon/v2.py safe_traffic",
    "seldon/v2_status.py readiness",
)
"""What one pass needs only once."""
Calls = Counter[str]


def main() -> int:
    """Print the figures; 1 if something is computed again."""
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--all", action="store_true", help="also functions that run once")
    given = parser.parse_args()
    calls = trace_first_weight()
    for name, count in calls.most_common():
        if count > 1 or given.all:
            print(f"{count:5} {name}")
    files = {name.split()[0] for name in calls}
    print(f"{calls.total()} calls of {len(calls)} functions in {len(files)} files")
    repeated = [name for name in ONCE if calls[name] != 1]
    print(f"FAILS: not once: {', '.join(repeated)}" if repeated else "holds: nothing runs twice")
    return 1 if repeated else 0


def trace_first_weight() -> Calls:
    """Calls of the pass after which the second model gets requests."""
    storm = Storm(1, STORIES["good"], Weather(calm_after=1000))
    found: list[Calls] = []
    storm._start(storm.weather.plan)  # noqa: SLF001 - one second after the other
    reconciler = storm.replicas[0].reconciler
    reconcile = reconciler.reconcile

    def traced(key: Any) -> float | None:
        before = reconciler.state(key)
        weight = before.status.weight if before else 0
        calls: Calls = Counter()
        sys.setprofile(lambda frame, event, _: count_call(calls, frame, event))
        try:
            wait: float | None = reconcile(key)
        finally:
            sys.setprofile(None)
        if reconciler.state(key).status.weight > weight:
            found.append(calls)
        return wait

    reconciler.reconcile = traced
    second = 0
    while not found:
        storm._second(second)  # noqa: SLF001
        second += 1
    return found[0]


def count_call(calls: Calls, frame: FrameType, event: str) -> None:
    """Add a call of one of the operator's functions."""
    code = frame.f_code
    if event == "call" and code.co_filename.startswith(SOURCE) and code.co_name[0] != "<":
        calls[f"{code.co_filename.removeprefix(SOURCE)} {code.co_qualname}"] += 1


if __name__ == "__main__":
    sys.exit(main())
