"""Check that memory stays flat while the scorer works off a large backlog, with a SQLite ledger.

The peak resident memory of the stream process and of the model server in the first quarter of the
backlog is compared with the peak in the rest. The full size needs about 4 GB of disk.

Usage: `python tools/bench/streams/backlog.py [--rows 10000000] [--quick]`; writes
build/bench/streams-backlog.json.
"""

import argparse
import sqlite3
import sys
from collections import Counter
from contextlib import closing
from typing import Any

import psutil
from scoring_rig import (
    STABLE,
    Rig,
    eventually,
    list_events,
    report,
    shared_broker,
    wait_until_drained,
)

MAX_GROWTH = 1.15
EARLY_SHARE = 0.25


def measure(rig: Rig, rows: int) -> dict[str, Any]:
    """Return the peaks in MiB, the highest reported lag, and the rows in the ledger."""
    broker, file = shared_broker(), rig.folder / "ledger.db"
    stream = rig.create_stream(broker)
    broker.produce(stream["input"], list_events(0, rows))
    server = rig.start_server(STABLE, f"sqlite:///{file}")
    home = rig.start_scorer([server], f"sqlite:///{file}")
    processes = {"scorer": home.process.pid, "server": server.process.pid}
    peaks = Counter[str]()

    def sample() -> bool:
        nonlocal peaks
        done = home.read_metric("delivered_total")
        phase = "early" if done < EARLY_SHARE * rows else "late"
        peaks |= Counter(lag=home.read_worker().get("lagRecords", 0))
        for name, pid in processes.items():
            peaks |= Counter({f"{name}_{phase}": psutil.Process(pid).memory_info().rss >> 20})
        return bool(done >= rows)

    home.apply(stream)
    eventually(sample, 4 * 3600, every=0.5)
    wait_until_drained(home, rows)
    sample()
    with closing(sqlite3.connect(file)) as ledger:
        ((recorded,),) = ledger.execute("SELECT count(*) FROM prediction")
    home.stop()
    return {**peaks, "recorded": recorded}


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=10_000_000, help="records in the backlog")
    parser.add_argument("--quick", action="store_true", help="smoke test with a small backlog")
    given = parser.parse_args()
    rows = 600_000 if given.quick else given.rows
    with Rig() as rig:
        figures = measure(rig, rows)
    claims = {f"all {rows:,} records reach the ledger": figures["recorded"] == rows}
    for name, title in (("scorer", "stream process"), ("server", "model server")):
        early, late = figures[f"{name}_early"], figures[f"{name}_late"]
        claim = f"the {title} peaks at {early} MiB in the first quarter, and {late} MiB in the rest"
        claims[f"{claim} (at most {MAX_GROWTH - 1:.0%} more)"] = late <= MAX_GROWTH * early
    return report("streams-backlog", {"rows": rows, **figures}, claims)


if __name__ == "__main__":
    sys.exit(main())
