"""Compare the CPU time and memory of everyday commands with those of plain scripts.

CPU time is the user and system time of a command and its children, and memory is the peak of its
largest process. The commands alternate, and the median is reported. All data are synthetic.

Usage: `python tools/bench/cli/everyday.py [CASE ...] [--runs N] [--before FOLDER] [--quick]`;
writes build/bench/everyday.json. It needs Linux.
"""

import argparse
import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory, TemporaryFile

RESULT = Path(__file__).resolve().parents[3] / "build" / "bench" / "everyday.json"
SLUICE = str(Path(sys.executable).with_name("sluice"))
INIT = "init churn --from t.csv --target churn"
# Another process writes the table, because a child inherits the peak memory of this one.
TABLE = """
import sys, numpy as np, pandas as pd
n, extra = map(int, sys.argv[2:]); r = np.random.default_rng(n)
days = pd.date_range('2024-01-01', periods=300).strftime('%Y-%m-%d').to_numpy()
d = {'day': days[np.sort(r.integers(0, 300, n))], 'age': r.integers(18, 90, n),
     'plan': r.choice(['basic', 'family', 'pro'], n), 'minutes': r.exponential(200, n).round(1)}
d |= {f'x{i}': r.normal(size=n).round(3) for i in range(extra)}
risk = r.normal(6 + 6 * (d['plan'] == 'family') + d['minutes'] / 60, 4)
pd.DataFrame(d | {'churn': np.where(risk > 12, 'yes', 'no')}).to_csv(sys.argv[1], index=False)
"""
PANDAS = "import pandas"
DESCRIBE = "import pandas as pd; print(pd.read_csv('t.csv').describe(include='all'))"
TRAIN = """
import joblib, pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import roc_auc_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OrdinalEncoder
x = pd.read_csv('t.csv').drop(columns='day'); y = x.pop('churn'); cut = len(x) * 4 // 5
codes = make_column_transformer((OrdinalEncoder(), ['plan']), remainder='passthrough')
model = make_pipeline(codes, HistGradientBoostingClassifier(l2_regularization=10))
print(roc_auc_score(y[cut:], model.fit(x[:cut], y[:cut]).predict_proba(x[cut:])[:, 1]))
joblib.dump(model.fit(x, y), 'model.joblib')
"""
PREDICT = """
import joblib, pandas as pd
x = pd.read_csv('new.csv'); model = joblib.load('model.joblib'); p = model.predict_proba(x)
x.assign(prediction=model.classes_[p.argmax(1)], confidence=p.max(1)).to_csv('o.csv', index=False)
"""


@dataclass(frozen=True, slots=True)
class Case:
    """A command, and the plain script that it is compared with."""

    prepare: Callable[[], None]
    """Fills the current folder. Each run starts from a copy of it."""
    command: str
    script: str
    limit: float
    """The target for the ratio of their CPU times."""
    is_repeated: bool = False
    """Whether a second call is measured. Each version of the code has its own cached steps."""


def measure(command: Sequence[object], variables: Mapping[str, str]) -> tuple[float, float]:
    """Run a command, and return its CPU seconds and its peak memory in MiB."""
    with TemporaryFile("w+") as log:
        environment = {**os.environ, "OMP_NUM_THREADS": "1", **variables}
        child = subprocess.Popen([*map(str, command)], env=environment, stdout=log, stderr=log)
        _, child.returncode, usage = os.wait4(child.pid, 0)
        if child.returncode:
            log.seek(0)
            raise SystemExit(f"{command} failed:\n{log.read()}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def run_sluice(*commands: str) -> None:
    """Run commands to prepare a case."""
    for command in commands:
        measure([SLUICE, *command.split()], {})


def run_python(*arguments: object) -> tuple[float, float]:
    """Run Python source, and return its cost."""
    return measure([sys.executable, "-c", *arguments], {})


def write_wide_table() -> None:
    """Write a table with 1,000 columns."""
    run_python(TABLE, "t.csv", 5000, 1000)


def draft(columns: int = 0) -> None:
    """Write a table with 5,000 rows, and its project."""
    run_python(TABLE, "t.csv", 5000, columns)
    run_sluice(INIT)


def draft_wide() -> None:
    """Write a project with 100 columns."""
    draft(100)


def deploy() -> None:
    """Train a model, serve it once, and write a million rows to predict."""
    draft()
    run_python(TRAIN)
    run_python(TABLE, "new.csv", 1_000_000, 0)
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    run_sluice("train", "rollout init churn", f"up --port {port}")
    try:
        run_sluice("apply -f churn.yaml", "rollout watch churn")
    finally:
        run_sluice("down")


CASES = {
    "plan": Case(deploy, "rollout plan -f churn.yaml", PANDAS, 1.5),
    "rollout-init": Case(deploy, "rollout init churn -f other.yaml", PANDAS, 1.5),
    "gc": Case(deploy, "gc", PANDAS, 1.5),
    "erase": Case(deploy, "erase someone --yes", PANDAS, 1.5),
    "train-again": Case(draft, "train", TRAIN, 0.5, is_repeated=True),
    "rehearse": Case(deploy, "rehearse -f churn.yaml --jobs 1", PANDAS, 50),
    "predict": Case(deploy, "predict churn new.csv -o out.csv", PREDICT, 1),
    "init-wide": Case(write_wide_table, INIT, DESCRIBE, 2),
    "train": Case(draft, "train", TRAIN, 2),
    "train-wide": Case(draft_wide, "train", TRAIN, 2),
}


def run_case(case: Case, folder: Path, runs: int, before: Path | None) -> dict[str, list[float]]:
    """Return the median CPU seconds and MiB of the script and of each version of the command."""
    work = folder / case.prepare.__name__
    prepared = work.with_suffix(".prepared")
    if not prepared.exists():
        work.mkdir()
        os.chdir(work)
        case.prepare()
        shutil.copytree(work, prepared, symlinks=True)
    command = [SLUICE, *case.command.split()]
    programs: dict[str, tuple[list[str], dict[str, str]]] = {
        "script": ([sys.executable, "-c", case.script], {}),
        "now": (command, {}),
    }
    if before:
        sources = (one for depth in ("*/src", "*/*/src") for one in before.glob(depth))
        programs["before"] = (command, {"PYTHONPATH": os.pathsep.join(map(str, sources))})
    costs: dict[str, list[tuple[float, float]]] = {name: [] for name in programs}
    for name in [*programs] * runs:
        shutil.rmtree(work)
        os.chdir(shutil.copytree(prepared, work, symlinks=True))
        if case.is_repeated and name != "script":
            measure(*programs[name])
        costs[name].append(measure(*programs[name]))
    return {name: [*map(median, zip(*some, strict=True))] for name, some in costs.items()}


def main() -> int:
    """Measure, print and save the costs. Return 1 if a command misses its target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--runs", type=int, default=3, help="runs of each command")
    parser.add_argument("--before", type=Path, help="also measure this copy of another commit")
    parser.add_argument("--quick", action="store_true", help="one run of the first case")
    given = parser.parse_args()
    if unknown := set(given.cases) - CASES.keys():
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    runs, before = 1 if given.quick else given.runs, given.before and given.before.resolve()
    rows, claims = {}, []
    with TemporaryDirectory() as folder:
        for name in given.cases or [*CASES][: 1 if given.quick else None]:
            costs = rows[name] = run_case(CASES[name], Path(folder), runs, before)
            plain, limit = costs["script"][0], CASES[name].limit
            parts = (
                f"{n} {s:.2f} s ({s / plain:.1f}x), {m:.0f} MiB" for n, (s, m) in costs.items()
            )
            claim = f"{name}: {'; '.join(parts)}; target {limit:g}x"
            claims.append({"claim": claim, "holds": costs["now"][0] <= limit * plain})
            print(f"{'holds' if claims[-1]['holds'] else 'FAILS'}: {claim}", flush=True)
    RESULT.parent.mkdir(parents=True, exist_ok=True)
    result = {"name": "everyday", "runs": runs, "rows": rows, "claims": claims}
    RESULT.write_text(json.dumps(result, indent=2))
    return 0 if all(claim["holds"] for claim in claims) else 1


if __name__ == "__main__":
    sys.exit(main())
