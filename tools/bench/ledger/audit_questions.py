"""Measure how the time of each audit question grows with the log.

Run `python tools/bench/ledger/audit_questions.py [--quick] [--entries N]`.

Each command runs in this process, after a first run that imports its modules, and prints to memory.
The log is one day of one deployment in SQLite. In one log every model is promoted, and in another
the first one stays stable. A claim has the worse of the two, and each time is the least CPU time of
several runs. Writes build/bench/ledger_audit_questions.json, and exits with 1 if a claim fails.
"""

import argparse
import gc
import json
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from sluice_ledger.sqlite.store import SqliteLedger

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.cli.command_line import sluice  # type: ignore[import-not-found]  # noqa: E402
from support.ledger import releases, rows  # type: ignore[import-not-found]  # noqa: E402

MAX_GROWTH = 12
QUESTIONS = (
    *("at 2026-01-01 UTC", "at 2026-01-01 UTC -o json", "request r1", "model churn/1"),
    *("exceptions", "inventory", "log --limit 0", "export churn --to dossier"),
)


def fill(folder: Path, entries: int, *, are_promoted: bool) -> Path:
    """Create a state directory with a log and one prediction."""
    (folder / ".sluice").mkdir(parents=True)
    events = releases.build_releases(entries, are_promoted=are_promoted)
    with SqliteLedger(folder / ".sluice/ledger.db") as ledger:
        ledger.append_audit(events)
        ledger.append_predictions([rows.answered("r1", "churn-1", at=events[-1].time.timestamp())])
    return folder


def measure(folder: Path, question: str) -> float:
    """Return the CPU seconds of one command."""
    shutil.rmtree(folder / "dossier", ignore_errors=True)
    gc.collect()
    start = time.process_time()
    done = sluice(folder, "audit", *question.split())
    if done.returncode:
        sys.exit(done.stderr)
    return time.process_time() - start


def list_claims(scratch: Path, entries: int, runs: int) -> Iterator[tuple[str, bool]]:
    """Yield the result of each question, and whether it meets the target."""
    logs = [
        [fill(scratch / f"{one}-{n}", n, are_promoted=one) for n in (entries // 10, entries)]
        for one in (True, False)
    ]
    for question in QUESTIONS:
        measure(logs[0][0], question)
        times = [[min(measure(f, question) for _ in range(runs)) for f in pair] for pair in logs]
        seconds, growth = max(t[1] for t in times), max(large / small for small, large in times)
        text = f"`audit {question}`: {seconds:.2f} CPU seconds for {entries:,} entries"
        yield (
            f"{text}, {growth:.1f} times a tenth of them, at most {MAX_GROWTH}",
            growth <= MAX_GROWTH,
        )


def main() -> int:
    """Run the benchmark, and return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--entries", type=int, default=5_400)
    parser.add_argument("--quick", action="store_true", help="one run instead of three")
    given = parser.parse_args()
    claims = []
    with tempfile.TemporaryDirectory(prefix="sluice-bench-") as scratch:
        for claim, holds in list_claims(Path(scratch), given.entries, 1 if given.quick else 3):
            print(f"{'holds' if holds else 'FAILS'}: {claim}", flush=True)
            claims.append({"claim": claim, "holds": holds})
    path = ROOT / "build" / "bench" / "ledger_audit_questions.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    record = {"name": path.stem, "quick": given.quick, "options": vars(given), "claims": claims}
    path.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


if __name__ == "__main__":
    sys.exit(main())
