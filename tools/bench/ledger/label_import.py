"""Import labels from a PostgreSQL query, and measure the peak memory of the importing process.

Run `python tools/bench/ledger/label_import.py [--quick] [--labels N] [--stored N] [--kills N]`.

Every label is read, sorted and submitted. To save the ledger's time, the benchmark passes only
`--stored` of them on to the SQLite ledger, and counts the others as outside the sample. The first
`--kills` runs get SIGKILL while they submit. Writes build/bench/ledger_label_import.json, and exits
with 1 if a claim does not hold.
"""

import argparse
import hashlib
import json
import multiprocessing
import resource
import sys
import tempfile
import time
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from sluice.services.labels.file_submission import BATCH
from sluice.services.labels.incremental.run import LabelImport, import_labels, parse_label_source
from sluice_ledger.batch import BatchResult
from sluice_ledger.queries import ArmOutcomesQuery
from sluice_ledger.records import Label
from sluice_ledger.sqlite.store import SqliteLedger
from typing_extensions import override

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.ledger import postgres_server, rows  # type: ignore[import-not-found]  # noqa: E402

MAX_MIB = 1024
QUERY = """
SELECT CASE WHEN n < {stored} THEN 'yes-' ELSE 'not-' END || md5(n::text) AS request_id,
    n % 2 AS label, timestamp '2026-03-01' + n * interval '1 ms' AS updated_at
FROM (SELECT generate_series(0, {labels} - 1) AS n) numbers
"""


def run_import(path: Path, url: str, query: str, submitted: Any) -> None:
    """Import in a child process, and add each batch to a shared counter."""

    class FilteredLedger(SqliteLedger):
        @override
        def take_labels(self, labels: Iterable[Label], **_options: object) -> BatchResult:
            every = list(labels)
            submitted.value += len(every)
            kept = [one for one in every if one.request_id[0] == "y"]
            return replace(super().take_labels(kept), unsampled=len(every) - len(kept))

    source = parse_label_source({"path": url, "query": query}, None)
    with FilteredLedger(path) as ledger:
        import_labels(ledger, LabelImport(source=source, watermark="updated_at"))


def measure(path: Path, url: str, labels: int, stored: int, kills: int) -> dict[str, Any]:
    """Run the imports, and return their figures."""
    context, codes = multiprocessing.get_context("spawn"), []
    submitted, query = context.RawValue("q"), QUERY.format(labels=labels, stored=stored)
    with SqliteLedger(path) as ledger:
        for start in range(0, stored, BATCH):
            numbers = range(start, min(start + BATCH, stored))
            ids = (hashlib.md5(b"%d" % n, usedforsecurity=False).hexdigest() for n in numbers)
            ledger.append_predictions(rows.answered(f"yes-{one}") for one in ids)
        for run in range(1, kills + 2):
            child = context.Process(target=run_import, args=(path, url, query, submitted))
            child.start()
            limit = labels * run / (kills + 1) if run <= kills else float("inf")
            while child.is_alive() and submitted.value <= limit:
                time.sleep(0.1)
            child.kill()
            child.join()
            codes.append(child.exitcode)
        counted = ledger.query(
            ArmOutcomesQuery(deployment="churn", revision="churn-a", cursor=0)
        ).total
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return {
        "labels": labels,
        "stored": stored,
        "counted": counted,
        "sent_again": submitted.value - labels,
        "exit_codes": codes,
        "peak_mib": usage.ru_maxrss >> 10,
        "cpu_seconds": round(usage.ru_utime + usage.ru_stime),
    }


def main() -> int:
    """Run the benchmark, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="200,000 labels and 3 kills")
    parser.add_argument("--labels", type=int, default=20_000_000)
    parser.add_argument("--stored", type=int, default=200_000)
    parser.add_argument("--kills", type=int, default=0)
    given = parser.parse_args()
    labels, kills = (200_000, 3) if given.quick else (given.labels, given.kills)
    with tempfile.TemporaryDirectory() as folder, postgres_server.postgres() as server:
        stored = min(given.stored, labels)
        found = measure(Path(folder, "ledger.db"), server.database(), labels, stored, kills)
    print(text := json.dumps(found))
    (ROOT / "build/bench").mkdir(parents=True, exist_ok=True)
    (ROOT / "build/bench/ledger_label_import.json").write_text(text)
    is_exact = found["counted"] == stored and 0 <= found["sent_again"] <= kills * (BATCH + 1)
    has_finished = found["exit_codes"] == [-9] * kills + [0]
    return int(not (is_exact and has_finished and found["peak_mib"] < MAX_MIB))


if __name__ == "__main__":
    sys.exit(main())
