"""Measure the CPU time of a prediction that is written in a batch, against an earlier commit.

Run `python tools/bench/ledger/batches.py [--quick] [--batches N] [--baseline COMMIT]` in a Git
checkout.

Every row has its own request ID, as in a stream. The figure for the service is the user and system
time of three parts. The writer builds, validates, encodes and sends the records. The service
parses, validates, deduplicates and aggregates them. PostgreSQL, with all its background processes,
commits synchronously. The ledger already has predictions and labels for 29 earlier days. Startup,
gate queries, new labels and later checkpoints are not included.

Both versions run side by side on one PostgreSQL server, and take turns batch by batch. The last
batch is then replayed. Prints a table, writes build/bench/ledger_batches.json, and exits with 1 if
a prediction was lost or doubled, or if the target was missed.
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
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any

import psycopg
from rich.console import Console
from rich.table import Table
from sluice_ledger.postgres.store import PostgresLedger, utc_today
from sluice_ledger.records import Prediction
from sluice_ledger.url import open_ledger

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.ledger.postgres_server import postgres  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.service import ServiceProcess, token_of  # type: ignore[import-not-found]  # noqa: E402

BASELINE = "3b3c1c31"
"""The last commit with PostgreSQL schema version 9."""
TARGET_MICROSECONDS = 40.0
WORKLOADS = ("plain", "users", "shadow")
"""`users` names one of 10,000 users in each row, and `shadow` has two revisions per request."""
OLD_ROWS = (
    """INSERT INTO prediction
    SELECT day, 0, md5(day::text || number), 0, 'bench', 'bench-0', '1', 0.5, false, 0
    FROM unnest(CAST(%s AS date[])) AS day, generate_series(1, %s) AS number""",
    """INSERT INTO label SELECT day, 0, md5(day::text || number), 0, '1', 0
    FROM unnest(CAST(%s AS date[])) AS day, generate_series(1, %s, 20) AS number""",
)


def build_batch(workload: str, number: int, rows: int) -> list[dict[str, Any]]:
    """Return the fields of each prediction. Random IDs are the worst case for an index."""
    revisions = ("bench-1", "bench-2") if workload == "shadow" else ("bench-1",)
    keys = [_digest(f"{workload}-{number}-{row}") for row in range(rows // len(revisions))]
    return [
        {
            "request_id": key[:32],
            "revision": revision,
            "confidence": int(key[:8], 16) / 16**8,
            "subject": _digest(str(int(key, 16) % 10_000)) if workload == "users" else None,
        }
        for revision in revisions
        for key in keys
    ]


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def write_batches() -> None:
    """Write the batch that each input line describes, and print its count and CPU time."""
    ledgers = {}
    for line in sys.stdin:
        url, *batch = json.loads(line)
        if url not in ledgers:
            ledgers[url] = open_ledger(url, "shop")
        rows = build_batch(*batch)
        begun = time.process_time()
        new = ledgers[url].append_predictions(
            Prediction(
                request_id=one["request_id"],
                row=0,
                deployment="bench",
                revision=one["revision"],
                prediction="1" if one["confidence"] > 1 / 2 else "0",
                confidence=one["confidence"],
                mirrored=one["revision"] == "bench-2",
                at=time.time(),
                subject=one["subject"],
            )
            for one in rows
        )
        print(json.dumps([new, time.process_time() - begun]), flush=True)


def fill(database: str, days: int, rows: int) -> None:
    """Create a ledger that has records for earlier days."""
    old = [utc_today() - timedelta(days=back) for back in range(days, 0, -1)]
    for day in [*old[::4], utc_today()]:  # each start creates four days
        PostgresLedger(database, today=lambda day=day: day).close()  # type: ignore[misc]
    with psycopg.connect(database.replace("+psycopg", ""), autocommit=True) as raw:
        for statement in OLD_ROWS:
            raw.execute(statement.encode(), (old, rows))
        raw.execute("VACUUM ANALYZE")
        raw.execute("CHECKPOINT")


def measure_cpu(pid: int) -> float:
    """Return the CPU seconds of a process and its children. Source: proc_pid_stat(5)."""
    try:
        values = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except OSError:  # a worker has just exited, and now counts in its parent
        return 0.0
    own = sum(map(int, values[11:15])) / os.sysconf("SC_CLK_TCK")
    return own + sum(measure_cpu(int(child)) for child in children)


@dataclass(kw_only=True)
class Version:
    """The writer and the ledgers of one version."""

    writer: "subprocess.Popen[str]"
    urls: dict[str, str]
    pids: dict[str, int]
    seconds: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def write(self, backend: str, workload: str, number: int, rows: int) -> tuple[int, float]:
        """Write one batch, and return the number of new rows and the writer's CPU seconds."""
        assert self.writer.stdin
        assert self.writer.stdout
        print(json.dumps([self.urls[backend], workload, number, rows]), file=self.writer.stdin)
        self.writer.stdin.flush()
        new, seconds = json.loads(self.writer.stdout.readline())
        return new, seconds

    def measure(self, backend: str, workload: str, number: int, rows: int) -> int:
        """Write one batch, add the CPU time of each part, and return the number of new rows."""
        pids = self.pids if backend == "service" else {}
        before = {part: measure_cpu(pid) for part, pid in pids.items()}
        new, writer = self.write(backend, workload, number, rows)
        spent = {part: measure_cpu(pid) - before[part] for part, pid in pids.items()}
        for part, seconds in {**spent, "writer": writer}.items():
            self.seconds[backend, workload, part] += seconds  # type: ignore[assignment]
        return new


@contextmanager
def start_version(source: Path, server: Any, given: argparse.Namespace) -> Iterator[Version]:
    """Start the service and the writer from one source folder."""
    os.environ.update(PYTHONPATH=str(source), SLUICE_LEDGER_TOKEN=token_of("all"))
    database, script = server.database(), [sys.executable, __file__]
    sizes = ["--days", str(given.days), "--old-rows", str(given.old_rows)]
    subprocess.run([*script, "--fill", database, *sizes], check=True)
    with (
        tempfile.TemporaryDirectory(prefix="sluice-bench-") as folder,
        subprocess.Popen(
            [*script, "--write"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as writer,
    ):
        tokens = Path(folder, "writer.json")  # the baseline refuses a file with later scopes
        digest = hashlib.sha256(token_of("all").encode()).hexdigest()
        entry = {"name": "all", "sha256": digest, "scopes": ["write", "label", "read"]}
        tokens.write_text(json.dumps({"tokens": [entry]}))
        settings = {"tokens_file": str(tokens)}
        service = ServiceProcess(database=database, folder=Path(folder), settings=settings)
        service.start()
        if given.shared:
            with closing(service.address.ledger().in_namespace("other")) as other:
                other.append_predictions([])
        try:
            yield Version(
                writer=writer,
                urls={"service": service.address.url, "sqlite": f"sqlite:///{folder}/ledger.db"},
                pids={"service": service.process.pid, "postgres": server.process.pid},
            )
        finally:
            service.kill()


def compare(
    versions: dict[str, Version], backend: str, workload: str, given: argparse.Namespace
) -> dict[str, Any]:
    """Return the microseconds per prediction of one workload, by version and part."""
    rows, new = given.rows, Counter[str]()
    for version in versions.values():
        version.write(backend, workload, -1, rows)  # warm up
    for number in range(given.batches):
        for name, version in versions.items():
            new[name] += version.measure(backend, workload, number, rows)
    replayed, _ = versions["new"].write(backend, workload, given.batches - 1, rows)
    result: dict[str, Any] = {"backend": backend, "workload": workload}
    for name, version in versions.items():
        parts = {
            part: 1e6 * version.seconds[backend, workload, part] / (given.batches * rows)
            for part in ("writer", "service", "postgres")
        }
        result[name] = {**parts, "total": sum(parts.values())}
    is_exact = set(new.values()) == {given.batches * rows} and not replayed
    return result | {"ratio": result["old"]["total"] / result["new"]["total"], "exact": is_exact}


def run(given: argparse.Namespace) -> list[dict[str, Any]]:
    """Measure each workload on both backends."""
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="sluice-baseline-"))
        archive = ["git", "-C", str(ROOT), "archive", given.baseline, "*ledger/src/*"]
        packed = subprocess.run(archive, check=True, capture_output=True).stdout
        subprocess.run(["tar", "-x", "-C", folder], input=packed, check=True)
        server = stack.enter_context(postgres(shared_buffers="512MB"))
        versions = {
            name: stack.enter_context(
                start_version(next(root.glob("**/ledger/src")), server, given)
            )
            for name, root in (("old", Path(folder)), ("new", ROOT / "packages"))
        }
        return [
            compare(versions, backend, workload, given)
            for backend in ("service", "sqlite")
            for workload in given.workloads
        ]


def report(results: list[dict[str, Any]], given: argparse.Namespace) -> int:
    """Print and save the results. Return 1 if a claim does not hold."""
    claims = {"every prediction is recorded once": all(one["exact"] for one in results)}
    for one in results:
        total, text = one["new"]["total"], "{backend}, {workload}: ".format(**one)
        text += (
            f"{total:.0f} microseconds per prediction, {one['ratio']:.1f} times as fast as schema 9"
        )
        if (one["backend"], one["workload"]) == ("service", "plain"):
            claims[f"{text}, at most {TARGET_MICROSECONDS:.0f}"] = total <= TARGET_MICROSECONDS
        else:
            claims[text] = one["ratio"] >= 1
    title = "CPU microseconds per prediction (writer + service + PostgreSQL)"
    table = Table("backend", "workload", "old", "new", "ratio", title=title)
    for one in results:
        cells = [
            "{total:.0f} ({writer:.0f}+{service:.0f}+{postgres:.0f})".format(**one[name])
            for name in ("old", "new")
        ]
        table.add_row(one["backend"], one["workload"], *cells, f"{one['ratio']:.1f}")
    console = Console()
    console.print(table)
    for claim, holds in claims.items():
        console.print(f"{'holds' if holds else 'FAILS'}: {claim}")
    path = ROOT / "build" / "bench" / "ledger_batches.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    record = {
        "name": "ledger_batches",
        "quick": given.quick,
        "options": vars(given),
        "rows": results,
        "claims": [{"claim": claim, "holds": holds} for claim, holds in claims.items()],
    }
    path.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(claims.values()) else 1


def main() -> int:
    """Run the benchmark, or one of its child processes."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="smoke test with little data")
    parser.add_argument("--baseline", default=BASELINE)
    parser.add_argument("--batches", type=int, help="batches per workload")
    parser.add_argument("--rows", type=int, default=5_000, help="predictions per batch")
    parser.add_argument("--days", type=int, default=29, help="earlier days in the ledger")
    parser.add_argument("--old-rows", type=int, help="predictions per earlier day")
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=WORKLOADS)
    parser.add_argument("--shared", action="store_true", help="add a second namespace")
    parser.add_argument("--write", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--fill", help=argparse.SUPPRESS)
    given = parser.parse_args()
    given.batches = given.batches or (1 if given.quick else 10)
    given.old_rows = given.old_rows or (1_000 if given.quick else 100_000)
    if given.write:
        write_batches()
    elif given.fill:
        fill(given.fill, given.days, given.old_rows)
    else:
        return report(run(given), given)
    return 0


if __name__ == "__main__":
    sys.exit(main())
