"""Measure how long writers wait while an erasure rewrites a SQLite ledger.

The wait is the time from the start of `VACUUM` until it releases the writer lock. It is given in
CPU seconds, to which a slow disk adds its own time.
"""

import argparse
import sqlite3
import tempfile
import time
import uuid
from contextlib import closing
from pathlib import Path

from sluice_ledger.records import Label, Prediction
from sluice_ledger.sqlite.store import SqliteLedger

BATCH, LABELLED = 10_000, 10


def fill(ledger: SqliteLedger) -> None:
    """Record a batch of single predictions with random request IDs, and label every tenth."""
    requests, now = [str(uuid.uuid4()) for _ in range(BATCH)], time.time()
    ledger.append_predictions(
        Prediction(
            request_id=one,
            row=0,
            deployment="risk",
            revision="risk-1",
            prediction="1",
            confidence=0.8,
            mirrored=False,
            at=now,
        )
        for one in requests
    )
    ledger.take_labels(
        [Label(request_id=one, row=0, label="1", at=now) for one in requests[::LABELLED]]
    )


def main() -> None:
    """Fill a ledger, and print the CPU time of the locked rewrite and of a whole purge."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--predictions", type=int, default=1_000_000)
    parser.add_argument("--quick", dest="predictions", action="store_const", const=BATCH)
    predictions = parser.parse_args().predictions
    with (
        tempfile.TemporaryDirectory() as folder,
        SqliteLedger(file := Path(folder, "ledger.db")) as ledger,
    ):
        for _ in range(predictions // BATCH):
            fill(ledger)
        with closing(sqlite3.connect(file, isolation_level=None)) as connection:
            connection.execute("PRAGMA wal_autocheckpoint = 0")  # a checkpoint blocks no writer
            began = time.process_time()
            connection.execute("VACUUM")
            locked = time.process_time() - began
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        began = time.process_time()
        ledger.purge()
        print(
            f"{predictions:,} predictions, {file.stat().st_size / 1e6:.0f} MB: writers wait"
            f" {locked:.2f} CPU seconds, and a purge takes {time.process_time() - began:.2f}"
        )


if __name__ == "__main__":
    main()
