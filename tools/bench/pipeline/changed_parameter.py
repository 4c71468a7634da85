"""Compare the cost of retraining with a changed parameter in Sluice and in a plain script.

The benchmark uses a synthetic table of 5,000 rows, the project that `sluice init` writes for it,
and `plain_script.py` (pandas, scikit-learn and MLflow on SQLite). Both have trained before. The
learning rate then changes, and both train, log and register again, alternating which goes first.
Whole commands are timed, in wall-clock time and in the CPU time of all their processes. CPU time
depends less on other load on the machine. The result is the median ratio of the pairs.

Usage: `python tools/bench/pipeline/changed_parameter.py [--runs N] [--quick]`; writes
build/bench/changed-parameter.json.
"""

import argparse
import json
import os
import platform
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

import numpy as np
import pandas as pd
import yaml

ROOT = Path(__file__).resolve().parents[3]
SCRATCH = ROOT / "build" / "bench" / "changed-parameter"
RESULT = SCRATCH.with_suffix(".json")
PLAIN = Path(__file__).with_name("plain_script.py")
ROWS = 5_000
TABLE = "customers.csv"
ESTIMATOR = "sklearn.ensemble.HistGradientBoostingClassifier"


@dataclass(frozen=True, slots=True, kw_only=True)
class Taken:
    """Seconds taken by a command, including its child processes."""

    wall: float
    cpu: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """The same change, timed in Sluice and in the script."""

    plain: Taken
    sluice: Taken


def main() -> int:
    """Train both ways in turn and save the results. Return 1 if Sluice takes longer."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=11, help="changes of the parameter")
    parser.add_argument("--quick", action="store_true", help="one change")
    given = parser.parse_args()
    runs = 1 if given.quick else given.runs
    shutil.rmtree(SCRATCH, ignore_errors=True)
    SCRATCH.mkdir(parents=True)
    write_table(SCRATCH / TABLE)
    sluice("init", "churn", "--from", TABLE, "--target", "churn")
    pairs = [train_both(rate, number) for number, rate in enumerate(rates(runs + 1))][1:]
    claims = [claim_of("seconds", "wall", pairs), claim_of("CPU s", "cpu", pairs)]
    figures = {
        "name": "changed-parameter",
        "rows": ROWS,
        "runs": runs,
        "pairs": [asdict(pair) for pair in pairs],
        "claims": claims,
        "machine": {"python": platform.python_version(), "cpus": os.cpu_count()},
        "load_average": os.getloadavg()[0],
    }
    RESULT.write_text(json.dumps(figures, indent=2) + "\n")
    print(json.dumps(figures, indent=2))
    return 0 if all(claim["holds"] for claim in claims) else 1


def write_table(file: Path) -> None:
    """Write customers with five numeric columns, three categorical ones and a churn label."""
    chance = np.random.default_rng(7)
    rows = pd.DataFrame(
        {
            "tenure": chance.integers(0, 72, ROWS),
            "monthly": chance.normal(65, 30, ROWS).clip(18, 120).round(2),
            "age": chance.integers(18, 90, ROWS),
            "calls": chance.poisson(1.5, ROWS),
            "usage": chance.gamma(2, 20, ROWS).round(1),
            "contract": chance.choice(["month", "year", "two years"], ROWS, p=[0.55, 0.25, 0.2]),
            "payment": chance.choice(["card", "bank", "check"], ROWS),
            "region": chance.choice(list("ABCDEFGH"), ROWS),
        }
    )
    score = 0.02 * rows["monthly"] + 0.4 * rows["calls"] - 0.05 * rows["tenure"] - 1
    score += 1.2 * (rows["contract"] == "month")
    rows["churn"] = (chance.random(ROWS) < 1 / (1 + np.exp(-score))).astype(int)
    rows.to_csv(file, index=False)


def rates(count: int) -> list[float]:
    """Return distinct learning rates."""
    return [round(0.1 + 0.01 * number, 2) for number in range(count)]


def train_both(rate: float, number: int) -> Pair:
    """Train both ways. Sluice goes first in odd runs, so that the order favours neither."""
    if number % 2:
        ours = train_with_sluice(rate)
        return Pair(plain=train_plainly(rate), sluice=ours)
    return Pair(plain=train_plainly(rate), sluice=train_with_sluice(rate))


def train_plainly(rate: float) -> Taken:
    """Train with the plain script."""
    return timed([sys.executable, str(PLAIN), TABLE, "plain.db", str(rate)])


def train_with_sluice(rate: float) -> Taken:
    """Edit the project as a user would, and run `sluice train`."""
    file = SCRATCH / "sluice.yaml"
    project = yaml.safe_load(file.read_text(encoding="utf-8"))
    project["estimator"] = {"class": ESTIMATOR, "parameters": {"learning_rate": rate}}
    file.write_text(yaml.safe_dump(project, sort_keys=False), encoding="utf-8")
    return sluice("train")


def sluice(*arguments: str) -> Taken:
    """Run a Sluice command as a user would."""
    return timed([str(Path(sys.executable).with_name("sluice")), *arguments])


def timed(command: Sequence[str]) -> Taken:
    """Time a command, including its child processes."""
    # without this, the plain script's fit stalls for minutes on a busy machine
    variables = {**os.environ, "OMP_WAIT_POLICY": "passive", "MLFLOW_DISABLE_TELEMETRY": "true"}
    used, started = children_seconds(), time.perf_counter()
    subprocess.run(command, cwd=SCRATCH, env=variables, check=True, capture_output=True)
    wall = time.perf_counter() - started
    return Taken(wall=round(wall, 2), cpu=round(children_seconds() - used, 2))


def children_seconds() -> float:
    """Return the CPU time of all child processes that have exited."""
    times = os.times()
    return times.children_user + times.children_system


def claim_of(unit: str, kind: str, pairs: Sequence[Pair]) -> dict[str, str | bool]:
    """Check that Sluice takes no longer than the script, by the median of the pairs."""
    plain = [getattr(pair.plain, kind) for pair in pairs]
    ours = [getattr(pair.sluice, kind) for pair in pairs]
    ratios = [one / other for one, other in zip(ours, plain, strict=True)]
    words = (
        f"a parameter change on {ROWS:,} rows: {format_spread(ours, 1)} {unit}, a plain script "
        f"{format_spread(plain, 1)}; ratio {format_spread(ratios, 2)}, at most 1.00"
    )
    return {"claim": words, "holds": median(ratios) <= 1}


def format_spread(values: Sequence[float], digits: int) -> str:
    """Format the median, minimum and maximum."""
    middle, least, most = median(values), min(values), max(values)
    return f"{middle:.{digits}f} ({least:.{digits}f} to {most:.{digits}f})"


if __name__ == "__main__":
    sys.exit(main())
