"""Compare the speed of the SQLite ledger with a commit that joined records on read.

Run `python tools/bench/ledger/sqlite_speed.py [--quick] [--baseline COMMIT]` in a Git checkout.

Both versions take turns commit by commit, in separate processes, and the median of the rounds'
CPU ratios counts. Each commit holds the predictions of one poll of a shipper. Prints a table,
writes build/bench/sqlite_speed.json, and exits with 1 if a workload is slower than allowed.
"""

import argparse
import hashlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from statistics import median

from rich.console import Console
from rich.table import Table
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.records import Label, MaturityQuery, Target
from sluice_ledger.sqlite.store import SqliteLedger

ROOT = Path(__file__).resolve().parents[3]
BASELINE = "de9ec7b9"
"""The last commit with schema version 6."""
MAX_RATIO = 1.1
LABELLED = 5
"""One row in this many gets a label."""
WORKLOADS = {
    "1 row per request": (1, 500, "a"),
    "1,000 rows per request": (1000, 20, "a"),
    "shadow rollout, 1 row per request": (1, 500, "ab"),
    "shadow rollout, 100 rows per request": (100, 10, "ab"),
    "shadow rollout, single records": (0, 500, "ab"),
}
"""Rows per request (0 for records instead of blocks), requests per commit, and revisions."""


@dataclass
class Stopwatch:
    """The CPU seconds of each phase, and the ledger's clock."""

    seconds: Counter[str] = field(default_factory=Counter)
    now: float = 1000.0

    @contextmanager
    def measure(self, phase: str) -> Iterator[None]:
        """Add the block's CPU time to a phase."""
        begun = time.process_time()
        yield
        self.seconds[phase] += time.process_time() - begun  # type: ignore[assignment]


def build_blocks(commit: int, revision: str, rows: int, requests: int) -> list[PredictionBlock]:
    """Return one revision's predictions of one commit."""
    return [
        PredictionBlock(
            request_id=hashlib.sha256(f"{commit}-{number}".encode()).hexdigest()[:32],
            first_row=0,
            deployment="bench",
            revision=revision,
            predictions=[str((number + row) % 2) for row in range(rows)],
            confidences=[0.5 + row / 4000 for row in range(rows)],
            mirrored=revision == "b",
            at=1.0,
        )
        for number in range(requests)
    ]


def write_predictions(
    ledger: SqliteLedger, blocks: list[PredictionBlock], watch: Stopwatch, *, as_blocks: bool
) -> None:
    """Write the predictions as blocks or as single records."""
    records = [] if as_blocks else list(expand_blocks(blocks))
    with watch.measure("predictions"):
        _ = ledger.append_blocks(blocks) if as_blocks else ledger.append_predictions(records)


def write_labels(ledger: SqliteLedger, blocks: list[PredictionBlock], watch: Stopwatch) -> None:
    """Label some rows of the blocks."""
    keys = [(one.request_id, row) for one in blocks for row in one.rows][::LABELLED]
    labels = [Label(request_id=one, row=row, label="1", at=2.0) for one, row in keys]
    with watch.measure("labels"):
        ledger.append_labels(labels)


def take_turns(commits: int) -> Iterator[int]:
    """Yield each number when the parent requests it, so that both versions see the same load."""
    for commit in range(commits):
        sys.stdin.readline()
        yield commit
        print(flush=True)


def run_workload(name: str, commits: int) -> Counter[str]:
    """Return the CPU seconds of each phase with the `sluice_ledger` of this process."""
    (rows, requests, revisions), watch = WORKLOADS[name], Stopwatch()
    with (
        tempfile.TemporaryDirectory() as folder,
        SqliteLedger(Path(folder, "ledger.db"), lambda: watch.now) as ledger,
    ):
        ledger.declare_targets(
            Target(deployment="bench", revision=one, classes=("0", "1")) for one in revisions
        )
        cursor = tick = 0
        for commit in take_turns(commits):
            for revision in revisions:
                blocks = build_blocks(commit, revision, rows or 1, requests)
                write_predictions(ledger, blocks, watch, as_blocks=bool(rows))
            if revisions == "ab":
                write_labels(ledger, blocks, watch)
            watch.now += 10
            with watch.measure("queries"):
                cursor = ledger.paired_outcomes("bench", "a", "b", cursor).cursor
                tick = ledger.cohort_outcomes(
                    MaturityQuery(
                        deployment="bench", revision="a", maturity_seconds=10, cursor=tick
                    )
                ).cursor
    return watch.seconds


def run_round(sources: tuple[Path, Path], name: str, commits: int) -> list[dict[str, float]]:
    """Return the CPU seconds of each version, by phase."""
    command = (sys.executable, __file__, "--workload", name, "--commits", str(commits))
    start = partial(subprocess.Popen, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    with ExitStack() as stack:
        workers = [
            stack.enter_context(start(text=True, env={**os.environ, "PYTHONPATH": str(source)}))
            for source in sources
        ]
        for worker in workers * commits:
            assert worker.stdin
            assert worker.stdout
            print(file=worker.stdin, flush=True)
            worker.stdout.readline()
        results = [json.load(worker.stdout) for worker in workers if worker.stdout]
    return [seconds | {"total": sum(seconds.values())} for seconds in results]


def measure(sources: tuple[Path, Path], name: str, commits: int, rounds: int) -> dict[str, float]:
    """Return the ratio of the second version's CPU time to the first's, by phase."""
    runs = [run_round(sources, name, commits) for _ in range(rounds)]
    return {
        phase: round(median(new[phase] / old[phase] for old, new in runs), 2)
        for phase in runs[0][0]
    }


def main() -> int:
    """Run the benchmark. Return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="smoke test of a few seconds")
    parser.add_argument("--baseline", default=BASELINE)
    parser.add_argument("--commits", type=int, default=20)
    parser.add_argument("--workload", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.workload:
        print(json.dumps(run_workload(given.workload, given.commits)))
        return 0
    commits, rounds = (10, 1) if given.quick else (given.commits, 7)
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.check_output(
            ("git", "archive", given.baseline, "*ledger/src/*"), cwd=ROOT
        )
        subprocess.run(("tar", "-x", "-C", folder), input=archive, check=True)
        sources = next(Path(folder).glob("**/ledger/src")), ROOT / "packages" / "ledger" / "src"
        ratios = {name: measure(sources, name, commits, rounds) for name in WORKLOADS}
    return report(ratios, is_quick=given.quick)


def report(ratios: dict[str, dict[str, float]], *, is_quick: bool) -> int:
    """Print and store the results. Return 1 if a claim does not hold."""
    phases = ("predictions", "labels", "queries", "total")
    table = Table("workload", *phases, title="CPU time relative to the baseline")
    for name, ratio in ratios.items():
        table.add_row(name, *(str(ratio.get(phase, "")) for phase in phases))
    Console().print(table)
    claims = [
        {
            "claim": f"{name}: {ratio['total']} times the baseline's CPU, at most {MAX_RATIO}",
            "holds": ratio["total"] <= MAX_RATIO,
        }
        for name, ratio in ratios.items()
    ]
    rows = [{"workload": name, **ratio} for name, ratio in ratios.items()]
    record = {"name": "sqlite_speed", "quick": is_quick, "rows": rows, "claims": claims}
    path = ROOT / "build" / "bench" / "sqlite_speed.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


if __name__ == "__main__":
    sys.exit(main())
