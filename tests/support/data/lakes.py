"""Write the same rows as each kind of source."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pyarrow as pa
import pyarrow.csv as pacsv
import pyarrow.parquet as pq
from deltalake import write_deltalake


def write_csv(folder: Path, rows: pa.Table) -> dict:
    pacsv.write_csv(rows, folder / "t.csv")
    return {"path": "t.csv"}


def write_partitions(folder: Path, rows: pa.Table) -> dict:
    pq.write_to_dataset(
        rows,
        folder / "t",
        partition_cols=["shop"],
        basename_template="part-{i}.parquet",
        existing_data_behavior="overwrite_or_ignore",
    )
    return {"path": "t"}


def write_sqlite(folder: Path, rows: pa.Table) -> dict:
    with closing(sqlite3.connect(folder / "t.db")) as database:
        rows.to_pandas().to_sql("t", database, if_exists="replace", index=False)
    return {"path": "t.db", "query": "t"}


def write_delta(folder: Path, rows: pa.Table) -> dict:
    partitions = ["shop"] if "shop" in rows.column_names else None
    write_deltalake(folder / "t", rows, mode="overwrite", partition_by=partitions)
    return {"path": "t"}


def append_delta_commit(table: Path, *actions: dict) -> None:
    """Commit actions that the `deltalake` package cannot write."""
    log = table / "_delta_log"
    version = max(int(file.stem) for file in log.glob("*.json")) + 1
    (log / f"{version:020}.json").write_text("\n".join(map(json.dumps, actions)))
