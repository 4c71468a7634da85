"""Measure the detection rate for a small change in one of 30 columns, and the false alarm rate.

Each run draws its own 100,000 training rows, and all rows are independent. New rows arrive as one
batch or as traffic. Traffic is 50,000 unchanged rows in twelve five-minute checks, followed by the
changed rows.
"""

import sys
from collections.abc import Callable
from typing import Any, Final

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from results import Row, build_parser, publish
from rich.progress import track
from sluice_core.api.monitor import Monitor
from sluice_monitor.drift import DriftChecker, Part, check_batch
from sluice_package.reference import Reference
from sluice_package.summary import Summary, summarize
from tables import build_reference, draw_wide

TRAINING_ROWS: Final = 100_000
ROWS: Final = 50_000
CHECKS: Final = 12
Draw = Callable[[np.random.Generator, int], NDArray[Any]]
_TEXTS: Final = np.array(["c0", "c1", "c2", "c3", "new"], dtype=object)
USUAL: Final[dict[str, Draw]] = {
    "n0": lambda rng, n: rng.normal(size=n),
    "t0": lambda rng, n: rng.choice(_TEXTS[:-1], n),
}
CHANGES: Final[tuple[tuple[str, str, int, float, Draw], ...]] = (
    ("a shift of 0.05 sd", "n0", ROWS, 0.99, lambda rng, n: rng.normal(0.05, size=n)),
    ("2% moved by 3 sd", "n0", ROWS, 0.99, lambda rng, n: rng.normal(3 * (rng.random(n) < 0.02))),
    (
        "a new category of 1%",
        "t0",
        ROWS,
        0.99,
        lambda rng, n: rng.choice(_TEXTS, n, p=[*[0.2475] * 4, 0.01]),
    ),
    ("sd times 1.1", "n0", ROWS, 0.99, lambda rng, n: rng.normal(0, 1.1, n)),
    ("a shift of 0.1 sd", "n0", 5000, 0.7, lambda rng, n: rng.normal(0.1, size=n)),
)
"""Name, column, number of rows, required detection rate, and the function that draws the data."""


def main() -> int:
    """Measure, print and save the results."""
    given = build_parser(__doc__).parse_args()
    rng, runs = np.random.default_rng(given.seed), 20 if given.quick else 500
    wide = build_reference(draw_wide(rng, TRAINING_ROWS))
    found = np.mean([run(rng, wide) for _ in track(range(runs), "changes")], axis=0)
    rows: list[Row] = []
    claims = {}
    for (name, _, count, goal, _), (batch, traffic) in zip(CHANGES, found, strict=True):
        rows.append({"change": name, "rows": count, "batch": batch, "traffic": traffic})
        words = f"{name} in {count:,} rows: detected in {batch:.1%} of {runs} batches"
        claims[f"{words}, in {traffic:.1%} as live traffic; at least {goal:.0%}"] = bool(
            min(batch, traffic) >= goal
        )
    wrong = sum(count_false_alarms(rng, 50) for _ in track(range(runs // 20), "no change"))
    batches = runs // 20 * 50
    words = f"no change: an alarm in {wrong} of {batches:,} batches of 30 columns"
    claims[f"{words} and 1,000 to 50,000 rows; at most 1%"] = wrong <= batches / 100
    return publish("monitor-power", given, rows, claims)


def run(rng: np.random.Generator, wide: Reference) -> list[tuple[bool, bool]]:
    """Return whether each change to one of thirty columns is detected in a batch and in traffic."""
    own = build_reference(pd.DataFrame({n: draw(rng, TRAINING_ROWS) for n, draw in USUAL.items()}))
    checker = DriftChecker(wide.model_copy(update={"inputs": wide.inputs | own.inputs}), Monitor())
    fresh = calm = checker.start()
    for check in range(CHECKS):
        usual = {name: draw(rng, ROWS // CHECKS) for name, draw in USUAL.items()}
        calm = checker.update(calm, count(own, usual, check))
    found = []
    for _, name, rows, _, draw in CHANGES:
        values, traffic = draw(rng, rows), calm
        for check, part in enumerate(np.array_split(values, CHECKS), CHECKS):
            traffic = checker.update(traffic, count(own, {name: part}, check))
        batch = checker.update(fresh, count(own, {name: values}, 0))
        in_batch, in_traffic = (
            bool(one.columns[Part.INPUTS][name].alarm) for one in (batch, traffic)
        )
        found.append((in_batch, in_traffic))
    return found


def count(reference: Reference, columns: dict[str, NDArray[Any]], check: int) -> Summary:
    """Summarize the given columns for the five minutes of one check."""
    some = reference.model_copy(update={"inputs": {n: reference.inputs[n] for n in columns}})
    return summarize(some, columns, np.zeros(0), period=(300 * check, 300 * (check + 1)))


def count_false_alarms(rng: np.random.Generator, batches: int) -> int:
    """Count false alarms on batches that are compared with one training set."""
    reference = build_reference(draw_wide(rng, TRAINING_ROWS))
    sizes = np.geomspace(1000, ROWS, batches).astype(int)
    summaries = (summarize(reference, draw_wide(rng, size), np.zeros(size)) for size in sizes)
    return sum(any(f.alarm for f in check_batch(reference, one).findings) for one in summaries)


if __name__ == "__main__":
    sys.exit(main())
