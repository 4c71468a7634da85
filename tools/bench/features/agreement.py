"""Check that DuckDB, Spark and the online stores compute the features of a plain Python oracle.

The seeded events have ties, late and repeated deliveries, missing cells, huge values, and times on
and beside window borders. One view has exact windows, and the other has tiles and is inclusive.
An online store has no history, so it is filled at several times, and each row is read from the last
fill before it. The oracle then gets the events that were known at that fill.

Usage: `python tools/bench/features/agreement.py [--rows 100000] [--spark ADDRESS] [--quick]`;
writes build/bench/features-agreement.json. Without an address, it starts a master and two workers.
"""

import argparse
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import pyarrow.parquet as pq
from sluice_components.ingest.views.events import load_events
from sluice_components.ingest.views.history import add_rows, open_session, read_features
from sluice_components.project.source import Source
from sluice_components.project.spark import SparkSettings
from sluice_components.spark.session import SparkSession
from sluice_features.definition import ViewSpec
from sluice_features.online import open_store
from sluice_features.sql.session import SqlSession

sys.path.insert(0, str(Path(__file__).parent))
sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from support.features import oracle  # type: ignore[import-not-found]
from support.features.online import fill_from_events, read_rows, select_known  # type: ignore[import-not-found]
from support.features.oracle import HOUR, START, Case, Record  # type: ignore[import-not-found]
from support.features.valkey_server import run_valkey  # type: ignore[import-not-found]
from support.spark.cluster import spark_cluster  # type: ignore[import-not-found]
from view_claims import report

SPECS: Final = (oracle.make_spec(), oracle.make_spec(tile=HOUR, inclusive=True))
FILLS: Final = range(START - 1, START + 150 * HOUR, 30 * HOUR)


def main() -> int:
    """Compare every cell. Return 1 if any differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="rows, and as many events")
    parser.add_argument("--spark", help="the address of a running Spark Connect server")
    parser.add_argument("--quick", action="store_true", help="2,000 rows, without Spark")
    given = parser.parse_args()
    rows = 2000 if given.quick else given.rows
    case = oracle.generate(7, events=rows, rows=rows, keys=rows // 50)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory()))
        pq.write_table(oracle.to_table(case.events, oracle.EVENT_TYPES), folder / "events.parquet")
        sessions: dict[str, SqlSession] = {"DuckDB": stack.enter_context(open_session())}
        if not given.quick:
            address = given.spark or stack.enter_context(spark_cluster()).address
            spark = SparkSession(SparkSettings(address=address))
            sessions["Spark"] = stack.enter_context(closing(spark))
        stores = {
            "SQLite": f"sqlite:///{folder}/features.db",
            "Valkey": stack.enter_context(run_valkey(folder)).url,
        }
        differences = {name: list[str]() for name in (*sessions, *stores)}
        for spec in SPECS:
            for name, found in (
                *compare_engines(sessions, spec, case, folder),
                *compare_stores(stores, spec, case),
            ):
                differences[name] += found
    cells = rows * sum(len(spec.features) for spec in SPECS)
    words = f"of {cells:,} cells in {rows:,} rows differ from the oracle beyond 1e-9, at most 0"
    claims = [(f"{name}: {len(found):,} {words}", not found) for name, found in differences.items()]
    examples = [{"engine": name, "first": found[:5]} for name, found in differences.items()]
    return report("features-agreement", examples, claims)


def compare_engines(
    sessions: dict[str, SqlSession], spec: ViewSpec, case: Case, folder: Path
) -> Iterator[tuple[str, list[str]]]:
    """Yield the cells that each engine gets wrong, starting from the file."""
    expected = oracle.compute(spec, *case)
    for name, session in sessions.items():
        events = load_events(session, Source(path="events.parquet"), spec, folder)
        rows = add_rows(session, [spec], oracle.to_table(case.rows, oracle.ROW_TYPES), "at")
        found = oracle.to_records(read_features(session, [spec], rows, [events], "at"))
        yield name, oracle.find_differences(expected, found)


def compare_stores(
    stores: dict[str, str], spec: ViewSpec, case: Case
) -> Iterator[tuple[str, list[str]]]:
    """Yield the cells that each store gets wrong after each fill."""
    for as_of in FILLS:
        rows: list[Record] = [row for row in case.rows if 0 <= row["at"] - as_of < FILLS.step]
        expected = oracle.compute(spec, select_known(spec, case.events, as_of), rows)
        for name, url in stores.items():
            with open_store(url, timeout=60) as store:
                fill_from_events(store, spec, case.events, as_of)
                yield name, oracle.find_differences(expected, read_rows(store, spec, rows))


if __name__ == "__main__":
    sys.exit(main())
