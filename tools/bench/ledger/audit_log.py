"""Measure how long a large audit log takes to verify, and try to change one without being noticed.

Run `python tools/bench/ledger/audit_log.py [--quick] [--entries N] [--trials N] [--seed N]`.

The log has a checkpoint every 1,000 entries. `sluice audit verify` runs as a process on the SQLite
file, on a downloaded file, and through the service. The time is the CPU time of the command, the
service and PostgreSQL, including startup. Each kind of change is then tried `--trials` times on a
small log, and four are made together in the large one. Prints the claims, writes
build/bench/ledger_audit_log.json, and exits with 1 if one does not hold.
"""

import argparse
import json
import os
import random
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psutil
import psycopg
from sluice_ledger.audit import AuditEvent, AuditKind
from sluice_ledger.audit.checkpoint import Checkpoint
from sluice_ledger.audit.copies import append_checkpoint, read_checkpoints
from sluice_ledger.audit.log_file import export_pages, write_log
from sluice_ledger.audit.records import AuditRecord, hash_record
from sluice_ledger.audit.tree import MerkleTree
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.sqlite.store import SqliteLedger

ROOT = Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tests")]

from support.ledger.postgres_server import postgres  # type: ignore[import-not-found]  # noqa: E402
from support.ledger.service import ServiceProcess, token_of  # type: ignore[import-not-found]  # noqa: E402

TARGET_SECONDS = 30.0
MAX_MEMORY_GROWTH_MIB = 50
SMALL = 500
CHANGES = ("changed", "removed", "reordered", "truncated", "rehashed")
"""`truncated` and `rehashed` also delete the stored checkpoints that would reveal them."""
BEGIN = datetime(2026, 1, 1, tzinfo=UTC)
MEASURE = """
import os, sys
pid = os.posix_spawn(sys.argv[1], sys.argv[1:], os.environ)
_, _, usage = os.wait4(pid, 0)
print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss, file=sys.stderr)
"""
"""A child inherits its parent's peak memory, so a small process starts the command."""


def build_event(number: int) -> AuditEvent:
    """Return an approval of one of 200 deployments, with about 250 bytes of data."""
    digest = f"sha256:{number // 20:064x}"
    reason = "The validation report shows no regression in any segment."
    return AuditEvent(
        id=f"{number:032x}",
        time=BEGIN + timedelta(seconds=number),
        kind=AuditKind.APPROVAL,
        actor="validator@example.com",
        namespace="prod",
        deployment=f"model-{number % 200}",
        digest=digest,
        data={"decision": "Approve", "role": "Validator", "policyDigest": digest, "reason": reason},
    )


def fill(folder: Path, entries: int) -> Path:
    """Create `ledger.db` and `checkpoints` in a new folder."""
    step = min(1000, entries // 5)
    with SqliteLedger(folder / "ledger.db") as ledger:
        for start in range(0, entries, step):
            ledger.append_audit(map(build_event, range(start, min(start + step, entries))))
            checkpoint = ledger.sign_checkpoint(["the secret of a benchmark"])
            assert checkpoint
            append_checkpoint(folder / "checkpoints", checkpoint)
    return folder


def run_verify(folder: Path, *options: str) -> dict[str, Any]:
    """Run the command, and return its result with its CPU seconds and peak memory."""
    command = [str(Path(sys.executable).with_name("sluice")), "audit", "verify", "-o", "json"]
    done = subprocess.run(
        [sys.executable, "-c", MEASURE, *command, "--checkpoint", "checkpoints", *options],
        cwd=folder,
        env=os.environ | {"SLUICE_LEDGER_TOKEN": token_of("auditor")},
        capture_output=True,
        text=True,
        check=True,
    )
    seconds, kibibytes = done.stderr.split()[-2:]
    result: dict[str, Any] = json.loads(done.stdout)
    return result | {"seconds": float(seconds), "mib": int(kibibytes) / 1024}


def verify_download(folder: Path) -> dict[str, Any]:
    """Download the log, and verify the file."""
    with SqliteLedger(folder / "ledger.db") as ledger, (folder / "log.jsonl").open("wb") as file:
        write_log(export_pages(ledger), file)
    return run_verify(folder, "--file", "log.jsonl")


def verify_service(folder: Path) -> dict[str, Any]:
    """Copy the log to PostgreSQL, and verify it through the service."""
    with postgres() as server:
        service = ServiceProcess(database=server.database(), folder=folder)
        service.start()
        try:
            copy_tables(folder / "ledger.db", service.database.replace("+psycopg", ""))
            pids = (service.process.pid, server.process.pid)
            before = measure_cpu(pids)
            result = run_verify(folder, "--ledger", service.address.url)
            return result | {"seconds": result["seconds"] + measure_cpu(pids) - before}
        finally:
            service.kill()


def copy_tables(path: Path, url: str) -> None:
    """Copy the audit tables, which is faster than appending each entry again."""
    with closing(sqlite3.connect(path)) as source, psycopg.connect(url) as target:
        target.execute("DELETE FROM audit_head")
        for table in ("audit_head", "audit_entry", "audit_body", "audit_checkpoint"):
            _copy_rows(source.execute(f"SELECT * FROM {table}"), target, table)


def _copy_rows(rows: sqlite3.Cursor, target: psycopg.Connection[Any], table: str) -> None:
    with target.cursor().copy(f"COPY {table} FROM STDIN".encode()) as copy:
        for row in rows:
            copy.write_row(row)


def measure_cpu(pids: Sequence[int]) -> float:
    """Return the CPU seconds of processes and their children."""
    parents = [psutil.Process(pid) for pid in pids]
    processes = [*parents, *(child for one in parents for child in one.children())]
    return float(sum(sum(one.cpu_times()[:4]) for one in processes))


def change(raw: sqlite3.Connection, kind: str, entry: int, column: str) -> None:
    """Change the log, so that `entry` is its first bad entry."""
    if kind == "removed":
        raw.execute("DELETE FROM audit_entry WHERE sequence = ?", (entry,))
    elif kind == "reordered":
        for table in ("audit_entry", "audit_body"):
            for old, new in ((entry, -1), (entry + 1, entry), (-1, entry + 1)):
                raw.execute(f"UPDATE {table} SET sequence = ? WHERE sequence = ?", (new, old))
    elif kind == "truncated":
        raw.execute("DELETE FROM audit_entry WHERE sequence >= ?", (entry,))
    else:
        table = "audit_body" if column in {"salt", "body"} else "audit_entry"
        value = f"{column} + 1" if column in {"time", "arrived"} else f"{column} || ' '"
        raw.execute(f"UPDATE {table} SET {column} = {value} WHERE sequence = ?", (entry,))


def conceal(raw: sqlite3.Connection, entry: int) -> None:
    """Make the database consistent again, as its administrator could."""
    for row in raw.execute("SELECT *, '', '' FROM audit_entry WHERE sequence = ?", (entry,)):
        leaf = hash_record(AuditRecord(*row)).hex()
        raw.execute("UPDATE audit_entry SET leaf = ? WHERE sequence = ?", (leaf, entry))
    tree = MerkleTree()
    for (leaf,) in raw.execute("SELECT leaf FROM audit_entry ORDER BY sequence"):
        tree.append(bytes.fromhex(leaf))
    raw.execute("UPDATE audit_head SET size = ?, subtrees = ?", (tree.size, tree.dump()))
    raw.execute("DELETE FROM audit_checkpoint WHERE size > ?", (entry,))


def is_located(folder: Path, kind: str, kept: Sequence[Checkpoint], rng: random.Random) -> bool:
    """Change a copy of the log, and return whether verification names the right entry."""
    entry = rng.randrange(kept[-1].size - 1)
    column = "digest" if kind == "rehashed" else rng.choice(AuditRecord._fields[1:])
    path = Path(shutil.copy(folder / "ledger.db", folder / "changed.db"))
    with closing(sqlite3.connect(path)) as raw, raw:
        raw.execute("PRAGMA synchronous = OFF")
        change(raw, kind, entry, column)
        if kind in {"truncated", "rehashed"}:
            conceal(raw, entry)
    with SqliteLedger(path) as ledger:
        problems = verify_log(export_pages(ledger), kept).problems
    if kind == "rehashed":  # only the range between two checkpoints can be known
        entry = max((one.size for one in kept if one.size <= entry), default=0)
    return bool(problems) and problems[0].entry == entry


def count_named(folder: Path, entries: int, rng: random.Random) -> int:
    """Make four different changes to the log, and return how many the command names."""
    places = sorted(rng.sample(range(0, entries - 2, 3), 4))
    with closing(sqlite3.connect(folder / "ledger.db")) as raw, raw:
        for kind, entry in zip(CHANGES, places, strict=False):
            change(raw, kind, entry, "body")
    return len({one["entry"] for one in run_verify(folder, "--home", ".")["problems"]} & {*places})


def list_claims(scratch: Path, given: argparse.Namespace) -> Iterator[tuple[str, bool]]:
    """Yield each claim, and whether it holds."""
    small, large = fill(scratch / "small", SMALL), fill(scratch / "large", given.entries)
    baseline = run_verify(small, "--home", ".")["mib"]
    for name, verify in (
        ("in SQLite", lambda folder: run_verify(folder, "--home", ".")),
        ("in a downloaded file", verify_download),
        ("through the service", verify_service),
    ):
        result = verify(large)
        title = f"{given.entries:,} entries {name}"
        seconds, growth = result["seconds"], result["mib"] - baseline
        is_verified = result["passed"] and result["confirmed"] > given.entries
        text = f"{title}: {seconds:.1f} CPU seconds, at most {TARGET_SECONDS:.0f}"
        yield text, is_verified and seconds <= TARGET_SECONDS
        text = f"{title}: {growth:.0f} MiB more than for {SMALL}, at most {MAX_MEMORY_GROWTH_MIB}"
        yield text, growth <= MAX_MEMORY_GROWTH_MIB
    rng = random.Random(given.seed)
    kept = read_checkpoints(small / "checkpoints")
    found = sum(is_located(small, kind, kept, rng) for kind in CHANGES * given.trials)
    tried, kinds = len(CHANGES) * given.trials, ", ".join(CHANGES)
    yield f"{found} of {tried} changes located in {SMALL} entries ({kinds})", found == tried
    found = count_named(large, given.entries, rng)
    yield f"{found} of 4 simultaneous changes named in {given.entries:,} entries", found == 4


def main() -> int:
    """Run the benchmark, and return 1 if a claim does not hold."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--entries", type=int, default=1_000_000)
    parser.add_argument("--trials", type=int, default=100)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--quick", action="store_true", help="20,000 entries and 10 trials")
    given = parser.parse_args()
    if given.quick:
        given.entries, given.trials = 20_000, 10
    claims = []
    with tempfile.TemporaryDirectory(prefix="sluice-bench-") as scratch:
        for claim, holds in list_claims(Path(scratch), given):
            print(f"{'holds' if holds else 'FAILS'}: {claim}", flush=True)
            claims.append({"claim": claim, "holds": holds})
    path = ROOT / "build" / "bench" / "ledger_audit_log.json"
    path.parent.mkdir(parents=True, exist_ok=True)
    record = {"name": path.stem, "quick": given.quick, "options": vars(given), "claims": claims}
    path.write_text(json.dumps(record, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


if __name__ == "__main__":
    sys.exit(main())
