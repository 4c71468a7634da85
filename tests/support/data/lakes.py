"""Write the same rows as each kind of source."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pyarrow as pa
import pyarrow.csv as pacsv
import pyarrow.parquet as pq
from deltalake import write_deltalake
from pyiceberg.catalog.sql import SqlCatalog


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


def open_catalog(folder: Path) -> SqlCatalog:
    return SqlCatalog("lake", uri=f"sqlite:///{folder}/catalog.db", warehouse=f"file://{folder}")


def write_iceberg(folder: Path, rows: pa.Table) -> dict:
    with open_catalog(folder) as catalog:
        catalog.create_namespace_if_not_exists("shop")
        if catalog.table_exists("shop.t"):
            catalog.load_table("shop.t").overwrite(rows)
        else:
            catalog.create_table("shop.t", rows.schema).append(rows)
    return {"path": "shop/t"}


def write_iceberg_in_catalog(folder: Path, rows: pa.Table) -> dict:
    write_iceberg(folder, rows)
    return {"path": "shop.t", "catalog": {"name": "lake", "uri": f"sqlite:///{folder}/catalog.db"}}


def append_delta_commit(table: Path, *actions: dict) -> None:
    """Commit actions that the `deltalake` package cannot write."""
    log = table / "_delta_log"
    version = max(int(file.stem) for file in log.glob("*.json")) + 1
    (log / f"{version:020}.json").write_text("\n".join(map(json.dumps, actions)))
