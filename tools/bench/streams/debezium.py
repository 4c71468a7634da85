"""Compare what Sluice reads from a real Debezium connector with the PostgreSQL table itself.

Kafka Connect publishes one table in three JSON forms: envelopes with schemas, envelopes without,
and flattened rows. After the snapshot and each round of random changes, the source and the online
store are compared with SQL queries. At the end, the view's history is compared with every round.

Usage: `python tools/bench/streams/debezium.py [--rounds 6] [--seed 0] [--jars FOLDER]`. Without
`--jars`, Maven downloads them to a temporary folder. Writes build/bench/streams-debezium.json.
"""

import argparse
import random
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import psycopg
import pyarrow as pa
from psycopg.rows import dict_row
from scoring_rig import eventually, report
from sluice_components.draft.changes import state_changes
from sluice_components.ingest.open_source import read_source
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.views.history import compute_features
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_components.project.views import View
from sluice_features.online import OnlineStore, open_store
from sluice_features.online.writer import read_clock
from sluice_package.schema import ColumnType
from support.features import online, oracle  # type: ignore[import-not-found]
from support.kafka.server import JAVA_OPTIONS, run_broker  # type: ignore[import-not-found]
from support.ledger.postgres_server import USER, postgres  # type: ignore[import-not-found]
from support.spark.install import find_java  # type: ignore[import-not-found]

VERSION, CUSTOMERS, CHANGES = "3.7.1.Final", 40, 300
FORMS = {
    "wrapped": {},
    "plain": {
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
        "decimal.handling.mode": "double",
    },
    "flat": {
        "transforms": "flat",
        "transforms.flat.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.flat.delete.tombstone.handling.mode": "rewrite",
        "transforms.flat.add.fields": "op,source.ts_ms",
    },
}
TABLE = """
CREATE TABLE orders (
  id serial PRIMARY KEY, customer int NOT NULL, amount numeric(9, 2), rate numeric, note text,
  is_paid boolean, due date, created_at timestamp DEFAULT clock_timestamp()
);
ALTER TABLE orders ALTER note SET STORAGE EXTERNAL;
CREATE PUBLICATION dbz_publication FOR TABLE orders
"""
STATEMENTS = (
    (
        "INSERT INTO orders (customer, amount, rate, note, is_paid, due) VALUES (%(customer)s, "
        "%(n)s / 7.0, %(n)s * 0.001, repeat(md5(%(n)s::text), 90), false, date 'epoch' + %(n)s)"
    ),
    "UPDATE orders SET amount = nullif(%(n)s %% 9, 0) * 1.25, is_paid = true WHERE id = %(id)s",
    "UPDATE orders SET customer = %(customer)s WHERE id = %(id)s",
    "UPDATE orders SET id = DEFAULT, note = 'moved' WHERE id = %(id)s",
    "DELETE FROM orders WHERE id = %(id)s",
)
ROWS = """
SELECT id, customer, amount::float8, rate::float8, note, is_paid, due::timestamp, created_at
FROM orders ORDER BY id
"""
FEATURES = """
SELECT count(id) AS orders, coalesce(sum(amount), 0)::float8 AS total, max(amount)::float8 AS top
FROM generate_series(0, %s - 1) AS customer LEFT JOIN orders USING (customer)
GROUP BY customer ORDER BY customer
"""
LATEST = """
SELECT note, amount::float8 FROM generate_series(0, %s - 1) AS id LEFT JOIN orders USING (id)
ORDER BY id
"""
AGGREGATES = [
    {"name": "orders", "count": "*"},
    {"name": "total", "sum": "amount", "over": "1d"},
    {"name": "top", "max": "amount"},
]
VIEWS: dict[str, tuple[int, dict[str, Any]]] = {
    FEATURES: (CUSTOMERS, {"key": {"key": "customer"}, "aggregates": AGGREGATES}),
    LATEST: (1500, {"key": {"key": "id"}, "latest": ["note", "amount"]}),
}
"""The number of keys and the view that each query stands for."""
TYPES = {"key": ColumnType.INTEGER, "note": ColumnType.STRING, "amount": ColumnType.FLOAT}


def download_jars(folder: Path) -> Path:
    """Fetch the connector and Kafka Connect's runtime, on which the embedded engine depends."""
    name = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format
    wanted = [
        name("io.debezium", f"debezium-{n}", VERSION) for n in ("embedded", "connector-postgres")
    ]
    listed = "".join(f"<dependency>{one}</dependency>" for one in wanted)
    (folder / "pom.xml").write_text(
        f"<project><modelVersion>4.0.0</modelVersion>{name('bench', 'debezium', 1)}"
        f"<dependencies>{listed}</dependencies></project>"
    )
    command = ["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=jars"]
    subprocess.run(command, cwd=folder, check=True)
    return folder / "jars"


@contextmanager
def run_connect(folder: Path, jars: Path, brokers: str, port: int) -> Iterator[None]:
    """Run a standalone worker with one connector for each form."""
    worker = {
        "bootstrap.servers": brokers,
        "listeners": "http://127.0.0.1:0",
        "plugin.discovery": "service_load",
        "offset.storage.file.filename": str(folder / "offsets"),
        **dict.fromkeys(("key.converter", "value.converter"), FORMS["plain"]["value.converter"]),
    }
    shared = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1",
        "database.port": str(port),
        "database.user": USER,
        "database.dbname": "postgres",
        "skipped.operations": "none",
    }
    files = {folder / "worker.properties": worker} | {
        folder / f"{form}.properties": shared
        | own
        | dict.fromkeys(("name", "topic.prefix", "slot.name"), form)
        for form, own in FORMS.items()
    }
    for path, settings in files.items():
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    java = [find_java() / "bin/java", *JAVA_OPTIONS, "-cp", f"{jars}/*"]
    with subprocess.Popen(
        [*java, "org.apache.kafka.connect.cli.ConnectStandalone", *files]
    ) as process:
        try:
            yield
        finally:
            process.kill()


def change_rows(database: Any, rng: random.Random) -> None:
    """Run random statements, in transactions of ten."""
    for _ in range(CHANGES // 10):
        ids = [row["id"] for row in database.execute("SELECT id FROM orders ORDER BY id")] or [0]
        with database.transaction():
            for statement in rng.choices(STATEMENTS, (4, 3, 1, 1, 1), k=10):
                cells = {"customer": rng.randrange(CUSTOMERS), "n": rng.randrange(-9999, 30_000)}
                database.execute(statement, cells | {"id": rng.choice(ids)})


class Comparison:
    """The counts for the topic of one form."""

    def __init__(self, broker: Any, form: str) -> None:
        self.form, self.cells, self.different = form, Counter[str](), Counter[str]()
        self._broker, self._topic = broker, f"{form}.public.orders"
        self._past = dict[str, tuple[OnlineView, list[Any], list[Any]]]()
        broker.create_named_topic(self._topic, 3)

    def check_present(self, database: Any, store: OnlineStore, marker: str) -> None:
        """Wait until each partition has the marker, and compare the rows and the online store."""

        def has_marker() -> bool:
            records = self._broker.read(self._topic)
            return (
                len({r.partition() for r in records if marker.encode() in (r.value() or b"")}) == 3
            )

        eventually(has_marker, 120, every=1)
        with keep_snapshots():
            source, _ = state_changes(Source(path=f"{self._broker.url}/{self._topic}"))
        table = pa.Table.from_pylist(database.execute(ROWS).fetchall())
        if self.form == "plain":  # without a schema, these are integers
            table = table.drop_columns(["due", "created_at"])
        found = read_source("", source, table.column_names).table.sort_by("id")
        self._count("source", table.to_pylist(), found.to_pylist())
        for query, (keys, settings) in VIEWS.items():
            stated = {"name": self.form, "source": source, "time": "_kafka_changed_at"} | settings
            view = OnlineView(spec=View.model_validate(stated).build_spec(TYPES), source=source)
            fill_view(store, view)
            rows = [{"key": key, "at": read_clock()} for key in range(keys)]
            expected = database.execute(query, [keys]).fetchall()
            self._count("online", expected, online.read_rows(store, view.spec, rows))
            _, all_rows, all_expected = self._past.setdefault(query, (view, [], []))
            all_rows += rows
            all_expected += expected

    def check_history(self) -> None:
        """Compare the features of training rows with the results at their times."""
        for view, rows, expected in self._past.values():
            table = oracle.to_table(rows, {"key": "integer", "at": "timestamp"})
            found = compute_features([view.source], [view.spec], table, "at", "")
            self._count("history", expected, found.to_pylist())

    def _count(self, name: str, expected: list[Any], found: list[Any]) -> None:
        self.cells[name] += sum(map(len, expected))
        self.different[name] += len(oracle.find_differences(expected, found))


def run_round(database: Any, rng: random.Random, marker: str) -> None:
    """Change the table, and end with enough marked rows to reach every partition."""
    change_rows(database, rng)
    database.execute(
        "INSERT INTO orders (customer, note) SELECT 0, %s FROM generate_series(1, 30)", [marker]
    )


def main() -> int:
    """Run the comparison. The last round truncates the table, which flattening cannot express."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--jars", type=Path)
    given = parser.parse_args()
    with ExitStack() as stack:
        enter, rng = stack.enter_context, random.Random(given.seed)
        folder = Path(enter(tempfile.TemporaryDirectory()))
        broker, server = (
            enter(run_broker()),
            enter(postgres(wal_level="logical", max_wal_senders="9")),
        )
        database = enter(
            psycopg.connect(server.dsn("postgres"), autocommit=True, row_factory=dict_row)
        )
        store = enter(open_store(f"sqlite:///{folder}/features.db"))
        database.execute(TABLE)
        forms = [Comparison(broker, form) for form in FORMS]
        for number in range(given.rounds):
            if is_last := number == given.rounds - 1:
                database.execute("TRUNCATE orders")
            run_round(database, rng, marker := f"round-{number}.")
            if not number:
                enter(
                    run_connect(
                        folder, given.jars or download_jars(folder), broker.address, server.port
                    )
                )
            for one in forms[:-1] if is_last else forms:
                one.check_present(database, store, marker)
        for one in forms:
            one.check_history()
    claims = {
        f"{one.form}, {name}: {wrong} of {one.cells[name]:,} cells differ": not wrong
        for one in forms
        for name, wrong in one.different.items()
    }
    return report("streams-debezium", {"debezium": VERSION}, claims)


if __name__ == "__main__":
    sys.exit(main())
