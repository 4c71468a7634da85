"""Bytes and CPU time of the ledger, beside zstd Parquet and plain COPY of the same rows.

    python tools/bench/ledger/cost.py [--rows 50000] [--days 60]
    python tools/bench/ledger/cost.py --sample-rate 0.01 --rows 1000000 [--commit 500] [--users N]

Needs Linux and PostgreSQL's programs, on PATH or from Debian. It starts its own PostgreSQL and
ledger service on 127.0.0.1, fills `--days` earlier days, and then measures the HTTP client.
CPU time is that of the writer, the service and PostgreSQL. It excludes the model and the spool.
Bytes include indexes, but not the WAL. The last line has the ratios to this run's baselines.
With a sample rate, both figures include the archive, and VACUUM in place of autovacuum.
"""

import argparse
import io
import json
import os
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import (
    AbstractContextManager,
    ExitStack,
    closing,
    contextmanager,
    redirect_stdout,
    suppress,
)
from dataclasses import dataclass
from datetime import UTC, date, datetime
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import numpy as np
import psutil
import psycopg
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet
from sluice_ledger.archive.policy import POLICY_FILE, ArchivePolicy
from sluice_ledger.batch import digest_user
from sluice_ledger.interface import Ledger
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import RequestQuery
from sluice_ledger.records import Label, Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import open_ledger

SHIPMENT = 500  # a server with 1,000 requests a second ships twice a second
BATCH = 5000
ROUND = 250_000
BASELINE_ROWS = 50_000
LABELS = 10 * BATCH
MODEL = {"deployment": "risk", "revision": "risk-4f2a91c3"}
SQL_TYPES = {"string": "text", "double": "float8", "int64": "integer", "bool": "boolean"}
INPUT_TYPES = {"string": "string", "double": "float", "int64": "integer"}
Size = Callable[[], int]
rng = np.random.default_rng(0)
cpu_by_process = Counter[str]()
"""The seconds spent on writing predictions."""


class Cost(NamedTuple):
    """Bytes and microseconds of CPU time per row."""

    bytes: float
    cpu: float


@dataclass
class Calendar:
    """A clock that can be some days behind."""

    days_ago: int

    def now(self) -> float:
        """Return seconds since the epoch."""
        return time.time() - 86_400 * self.days_ago

    def today(self) -> date:
        """Return the date in UTC."""
        return datetime.fromtimestamp(self.now(), UTC).date()


def _make_ids(rows: int) -> pa.Array:
    """Return random UUIDs of version 4, much faster than `uuid` does."""
    digits = rng.integers(0, 16, (rows, 36), np.uint8)
    digits[:, 14], digits[:, 19], digits[:, [8, 13, 18, 23]] = 4, 8 + digits[:, 19] % 4, 16
    letters = np.frombuffer(b"0123456789abcdef-", np.uint8)[digits]
    return pa.array(letters.view("S36").ravel()).cast(pa.string())


def _make_predictions(rows: int) -> pa.Table:
    return pa.table({
        "request_id": _make_ids(rows),
        "row": pa.repeat(0, rows),
        **{name: pa.repeat(value, rows) for name, value in MODEL.items()},
        "prediction": pa.array(rng.integers(0, 2, rows)).cast(pa.string()),
        "confidence": rng.uniform(0.5, 1, rows),
        "mirrored": np.zeros(rows, bool),
        "at": time.time() - np.arange(rows)[::-1] / 1000,
    })  # fmt: skip


def _write_history(ledger: Ledger, calendar: Calendar, rows_a_day: int) -> pa.Table:
    """Write and return predictions for each day, until the calendar has reached today."""
    past = _make_predictions(calendar.days_ago * rows_a_day)
    for day in _split_rows(past, rows_a_day):
        ledger.append_predictions([Prediction(**row) for row in day])
        calendar.days_ago -= 1
    return past


def _make_features(rows: int) -> pa.Table:
    regions = ["north", "south", "east", "west", "centre"]
    return pa.table(
        {f"x{i}": rng.normal(size=rows).round(4) for i in range(12)}
        | {f"n{i}": rng.integers(0, 100, rows) for i in range(4)}
        | {f"c{i}": rng.choice(regions, rows) for i in range(4)}
    )


def _make_labels(predictions: pa.Table) -> pa.Table:
    keys = predictions.select(["request_id", "row", "at"]).take(rng.permutation(len(predictions)))
    return keys.append_column("label", [rng.choice(["0", "1"], len(keys))])


def _split(table: pa.Table, size: int) -> list[pa.Table]:
    return [table.slice(start, size) for start in range(0, len(table), size)]


def _split_rows(table: pa.Table, size: int) -> list[list[dict[str, Any]]]:
    names, columns = table.column_names, (one.to_numpy().tolist() for one in table.columns)
    rows = [dict(zip(names, row, strict=True)) for row in zip(*columns, strict=True)]
    return [rows[start : start + size] for start in range(0, len(rows), size)]


def _read_cpu() -> Counter[str]:
    """Return the CPU seconds of this process and its descendants, including finished ones."""
    seconds: Any = Counter({"client": time.process_time() + sum(os.times()[2:4])})
    for child in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            total = sum(child.cpu_times()[:4])
            if child.name() == "postgres":
                seconds["PostgreSQL"] += total
                continue
            loop = sum(sum(one[1:]) for one in child.threads() if one.id == child.pid)
            seconds.update({"service, HTTP and parsing": loop, "service, the rest": total - loop})
    return Counter(seconds)


def _measure(
    name: str, rows: int, size: Size, write: Callable[[Any], object], parts: Iterable[Any]
) -> Cost:
    bytes_before, cpu_before = size(), _read_cpu()
    for part in parts:
        write(part)
    cpu = _read_cpu().total() - cpu_before.total()
    return _report(name, Cost((size() - bytes_before) / rows, cpu / rows * 1e6))


def _report(name: str, cost: Cost) -> Cost:
    print(f"{name:<52}{cost.bytes:8.0f} B{cost.cpu:9.1f} us", flush=True)
    return cost


def _measure_predictions(
    name: str,
    ledger: Ledger,
    size: Size,
    table: pa.Table,
    commit: int,
    finish: Callable[[], object] = bool,
) -> Cost:
    def write(parts: list[list[dict[str, Any]]]) -> None:
        before, creating = _read_cpu(), 0.0
        for rows in parts:
            began = time.thread_time()
            predictions = [Prediction(**row) for row in rows]
            creating += time.thread_time() - began
            assert ledger.append_predictions(predictions) == len(rows)
        written = _read_cpu()
        finish()
        moved: Any = {"creating the objects": creating, "client": -creating}
        cpu_by_process.update(moved)
        cpu_by_process.update(written - before)
        cpu_by_process["last files and VACUUM"] += (_read_cpu() - written).total()

    return _measure(name, len(table), size, write, [_split_rows(table, commit)])


def _measure_labels(name: str, ledger: Ledger, size: Size, table: pa.Table) -> Cost:
    def write(rows: list[dict[str, Any]]) -> None:
        result = ledger.take_labels([Label(**row) for row in rows])
        assert (result.new + result.unsampled, result.unanswered) == (len(rows), 0)

    return _measure(name, len(table), size, write, _split_rows(table, BATCH))


def _measure_inputs(
    name: str, http: httpx.Client, size: Size, predictions: pa.Table, features: pa.Table
) -> Cost:
    def write(part: Any) -> None:
        requests, columns = part
        block = {**MODEL, "requests": requests, "types": types, "withheld": [], "subjects": []}
        body = json.dumps(columns, separators=(",", ":"))
        http.post("/v1/inputs", json={**block, "body": body}).raise_for_status()

    policy = {"sample_rate": 1, "max_bytes": 1 << 40, "retention_seconds": 86400}
    http.post("/v1/recording", json={"deployment": "risk", "policy": policy}).raise_for_status()
    types = {field.name: INPUT_TYPES[str(field.type)] for field in features.schema}
    parts = [
        ([(row["request_id"], row["at"], [0]) for row in keys.to_pylist()], values.to_pydict())
        for keys, values in zip(_split(predictions, 2000), _split(features, 2000), strict=True)
    ]
    return _measure(name, len(features), size, write, parts)


def _measure_baselines(
    name: str,
    table: pa.Table,
    commit: int,
    folder: Path,
    database: psycopg.Connection,
    repeats: int = 4,
) -> tuple[Cost, Cost]:
    """Return the costs of Parquet and COPY. They are repeated, because CPU clocks are coarse."""

    def write_parquet(_: Any) -> None:
        pyarrow.parquet.write_table(table, folder / f"{uuid.uuid4()}.parquet", compression="zstd")

    def write_copy(part: Any) -> None:
        text = pa.BufferOutputStream()
        pyarrow.csv.write_csv(part, text)
        with database.cursor().copy(f'COPY "{name}" FROM STDIN (FORMAT csv, HEADER)') as copy:
            copy.write(text.getvalue().to_pybytes())

    columns = ", ".join(f'"{one.name}" {SQL_TYPES[str(one.type)]}' for one in table.schema)
    database.execute(f'CREATE TABLE IF NOT EXISTS "{name}" ({columns})')
    rows, parts = len(table) * repeats, _split(table, commit) * repeats
    return (
        _measure(
            f"Parquet: {name}", rows, _file_size(folder, "*.parquet"), write_parquet, range(repeats)
        ),
        _measure(f"COPY: {name}", rows, _database_size(database, "postgres"), write_copy, parts),
    )


def _file_size(folder: Path, pattern: str) -> Size:
    return lambda: sum(path.stat().st_size for path in folder.glob(pattern))


def _sqlite_size(path: Path) -> Size:
    def read() -> int:  # the file's own size lags behind its WAL
        with closing(sqlite3.connect(path)) as connection:
            query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
            return int(connection.execute(query).fetchone()[0])

    return read


def _database_size(connection: psycopg.Connection, name: str) -> Size:
    return lambda: connection.execute("SELECT pg_database_size(%s)", [name]).fetchall()[0][0]


def _free_port() -> int:
    for port in range(23100, 23500):
        with socket.socket() as probe, suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port
    raise RuntimeError("no free port")


def _wait_for(connect: Callable[[], Any]) -> Any:
    for _ in range(240):
        with suppress(psycopg.OperationalError, httpx.HTTPError):
            return connect()
        time.sleep(0.5)
    raise RuntimeError("a server did not start")


@contextmanager
def _run_server(
    command: list[Any], connect: Callable[[], Any], stop: int = signal.SIGTERM, **options: Any
) -> Iterator[Any]:
    """Start a server, and yield the first result of `connect`."""
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, **options) as server:
        try:
            yield _wait_for(connect)
        finally:
            server.send_signal(stop)


def _run_postgres(folder: Path, port: int) -> AbstractContextManager[Any]:
    initdb = Path(shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb")))
    data = folder / "postgres"
    data.mkdir()
    options: dict[str, Any] = {"cwd": data}
    if os.getuid() == 0:  # PostgreSQL does not run as root
        folder.chmod(0o755)
        shutil.chown(data, "nobody")
        options["user"] = "nobody"
    create: list[Any] = [
        initdb,
        "-D",
        data,
        "-U",
        "sluice",
        "-A",
        "trust",
        "-E",
        "UTF8",
        "--no-sync",
    ]
    subprocess.run(create, check=True, capture_output=True, **options)
    command = [initdb.resolve().with_name("postgres"), "-D", data, "-h", "127.0.0.1", "-k", ""]
    command += ["-p", str(port), "-c", "autovacuum=off"]  # it would run in another measurement
    url = f"postgresql://sluice@127.0.0.1:{port}/postgres"
    return _run_server(
        command, lambda: psycopg.connect(url, autocommit=True), signal.SIGINT, **options
    )


@contextmanager
def _run_service(folder: Path, database_url: str, **more: Any) -> Iterator[Any]:
    """Yield the Python client and an HTTP client of a new ledger service."""
    command, port = [sys.executable, "-m", "sluice_ledger.server"], _free_port()
    create = [*command, "token", "bench", "write", "label", "operate", "read", "erase"]
    token, entry = subprocess.check_output(create, text=True).splitlines()
    (folder / "tokens.json").write_text(f'{{"tokens": [{entry}]}}')
    settings = {"DATABASE": database_url, "TOKENS_FILE": folder / "tokens.json"}
    settings |= {"BIND": "127.0.0.1", "PORT": port, "RETENTION_DAYS": 400, **more}
    env = {name: value for name, value in os.environ.items() if not name.startswith("SLUICE_")}
    env |= {f"SLUICE_LEDGER_{name}": str(value) for name, value in settings.items()}
    os.environ.update(SLUICE_LEDGER_TOKEN=token, NO_PROXY="127.0.0.1")
    url, headers = f"http://127.0.0.1:{port}", {"authorization": f"Bearer {token}"}
    with (
        httpx.Client(base_url=url, headers=headers, timeout=120, trust_env=False) as http,
        _run_server(command, lambda: http.get("/readyz").raise_for_status(), env=env),
        closing(open_ledger(url)) as ledger,
    ):
        yield ledger, http


def _compare(stack: ExitStack, rows: int, days: int) -> dict[str, tuple[Cost, ...]]:
    """Print each cost, and return each with its Parquet and COPY baselines."""
    folder, port = Path(stack.enter_context(tempfile.TemporaryDirectory())), _free_port()
    database = stack.enter_context(_run_postgres(folder, port))
    database.execute("CREATE DATABASE ledger")
    url, calendar = f"postgresql+psycopg://sluice@127.0.0.1:{port}/ledger", Calendar(days)
    with PostgresLedger(url, calendar.today, calendar.now) as direct:
        past = _write_history(direct, calendar, 500)
    service, http = stack.enter_context(_run_service(folder, url))
    local = stack.enter_context(closing(open_ledger(f"sqlite:///{folder}/ledger.db")))
    size = _database_size(database, "ledger")
    ledgers = {"SQLite": (local, _sqlite_size(folder / "ledger.db")), "PostgreSQL": (service, size)}
    single, results = _make_predictions(rows), {}
    for kind, table, commit in (
        ("one-row requests", single, SHIPMENT),
        ("batch rows", _make_predictions(rows), BATCH),
    ):
        baselines = _measure_baselines(kind, table, commit, folder, database)
        for engine, store in ledgers.items():
            name = f"{engine}: {kind}"
            results[name] = _measure_predictions(name, *store, table, commit), *baselines

    labels = _make_labels(single)
    baselines = _measure_baselines("labels", labels, BATCH, folder, database)
    for engine, store in ledgers.items():
        name = f"{engine}: labels of one day"
        results[name] = _measure_labels(name, *store, labels), *baselines
    name = f"PostgreSQL: labels of {days} days"
    results[name] = (
        _measure_labels(name, service, size, _make_labels(past)[: 2 * BATCH]),
        *baselines,
    )

    table, features = _make_predictions(rows), _make_features(rows)
    wide = pa.table(table.columns + features.columns, table.column_names + features.column_names)
    baselines = _measure_baselines("with 20 inputs", wide, SHIPMENT, folder, database)
    inputs = _measure_inputs("PostgreSQL: the 20 inputs alone", http, size, table, features)
    total = Cost(*np.add(inputs, results["PostgreSQL: one-row requests"][0]))
    return {**results, "PostgreSQL: with 20 inputs": (total, *baselines)}


def _open_sampled(
    stack: ExitStack, folder: Path, port: int, given: argparse.Namespace
) -> tuple[Ledger, Size, Callable[[], None], pa.Table]:
    """Return a ledger with an archive, its database's size, its maintenance and its history."""
    policy = ArchivePolicy(location=str(folder / "archive"), sample_rate=given.sample_rate)
    (folder / "archive").mkdir()
    (folder / POLICY_FILE).write_text(policy.model_dump_json())
    url, calendar = f"postgresql+psycopg://sluice@127.0.0.1:{port}/ledger", Calendar(given.days)
    direct: SqliteLedger | PostgresLedger = (
        SqliteLedger(folder / "ledger.db", calendar.now)
        if given.sqlite
        else PostgresLedger(url, calendar.today, calendar.now, archive=policy)
    )
    stack.callback(direct.close)
    past = _write_history(direct, calendar, -(-LABELS // given.days))
    if given.sqlite:
        direct.flush_archive()
        return direct, _sqlite_size(folder / "ledger.db"), direct.flush_archive, past
    database = stack.enter_context(psycopg.connect(url.replace("+psycopg", ""), autocommit=True))

    def maintain() -> None:
        direct.flush_archive()
        database.execute("VACUUM archive_block")

    maintain()
    settings = {"ARCHIVE": policy.location, "SAMPLE_RATE": policy.sample_rate}
    service, _ = stack.enter_context(_run_service(folder, url, **settings))
    return service, _database_size(database, "ledger"), maintain, past


def _compare_sampled(stack: ExitStack, given: argparse.Namespace) -> dict[str, tuple[Cost, ...]]:
    """Like `compare`, but with an archive, and in rounds that alternate with the baselines."""
    folder, port = Path(stack.enter_context(tempfile.TemporaryDirectory())), _free_port()
    database = stack.enter_context(_run_postgres(folder, port))
    database.execute("CREATE DATABASE ledger")
    ledger, stored, maintain, past = _open_sampled(stack, folder, port, given)
    archived, rounds = _file_size(folder, "archive/*/*.parquet"), []
    users = [digest_user(str(one)) for one in range(given.users)]

    def size() -> int:
        return stored() + archived()

    for _ in range(max(given.rows // ROUND, 1)):
        table = _make_predictions(min(ROUND, given.rows))
        if users:
            table = table.append_column("subject", [rng.choice(users, len(table))])
        with redirect_stdout(io.StringIO()):
            baselines = _measure_baselines(
                "rows", table[:BASELINE_ROWS], given.commit, folder, database, 1
            )
            written = _measure_predictions("", ledger, size, table, given.commit, maintain)
        rounds.append([written, *baselines])
        if len(rounds) % 4 == 0:
            own, parquet, copy = map(Cost._make, np.mean(rounds, axis=0))
            so_far = f"{own.bytes / parquet.bytes:.2f} times Parquet, {own.cpu / copy.cpu:.1f} COPY"
            _report(f"{len(rounds) * ROUND:,} rows: {so_far}", own)
    name = f"{'SQLite' if given.sqlite else 'PostgreSQL'}: a sample of {given.sample_rate:.1%}"
    means = map(Cost._make, np.array(rounds).mean(axis=0))
    results = {name: tuple(map(_report, (name, "Parquet", "COPY"), means))}
    rows = sum(pyarrow.parquet.read_metadata(one).num_rows for one in folder.glob("archive/*/*"))
    assert rows == len(rounds) * len(table) + len(past)
    print(f"{rows:,} rows in the archive, at {archived() / rows:.1f} B")
    ratios = [own.cpu / copy.cpu for own, _, copy in rounds]
    print(f"CPU to COPY in single rounds: {min(ratios):.1f} to {max(ratios):.1f}")
    for process, seconds in cpu_by_process.items():
        cpu = 1e6 * seconds / len(rounds) / len(table)
        print(f"  {process}: {cpu:.1f} us, {cpu / results[name][2].cpu:.2f} times COPY")
    _compare_labels(ledger, size, {"one day": table, f"{given.days} days": past})
    _measure_lookups(ledger, size, table)
    return results


def _compare_labels(ledger: Ledger, size: Size, predictions: dict[str, pa.Table]) -> None:
    """Print the cost of labels for two sets of predictions, whose batches alternate."""
    batches = [_split(_make_labels(one)[:LABELS], BATCH) for one in predictions.values()]
    with redirect_stdout(io.StringIO()):
        costs = [
            [_measure_labels("", ledger, size, one) for one in two]
            for two in zip(*batches, strict=False)
        ]
    means = map(Cost._make, np.mean(costs, axis=0))
    first, second = map(_report, (f"Labels of {name}" for name in predictions), means)
    print(f"CPU of late labels to that of one day: {second.cpu / first.cpu:.2f}")


def _measure_lookups(ledger: Ledger, size: Size, table: pa.Table) -> None:
    def find(request: str) -> None:
        assert ledger.query(RequestQuery(deployment="risk", request=request)).parts

    requests = table["request_id"].take(rng.choice(len(table), 5)).to_pylist()
    _measure("Finding a request", len(requests), size, find, requests)
    _measure("Erasing a user", 1, lambda: 0, ledger.erase_subjects, [["0"]])
    for child in psutil.Process().children():
        if "sluice_ledger.server" in child.cmdline():
            peak = Path(f"/proc/{child.pid}/status").read_text("ascii").split("VmHWM:")[1].split()
            print(f"Peak memory of the service: {int(peak[0]) >> 10} MiB")


def main() -> None:
    """Print the costs and their ratios."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rows", type=int, default=50_000, help="rows of each measurement")
    parser.add_argument("--days", type=int, default=60, help="days that late labels refer to")
    parser.add_argument("--sample-rate", type=float, help="measure a ledger with an archive")
    parser.add_argument("--commit", type=int, default=SHIPMENT, help="its rows per commit")
    parser.add_argument("--users", type=int, default=0, help="named users of its requests")
    parser.add_argument("--sqlite", action="store_true", help="use SQLite for it")
    given = parser.parse_args()
    with ExitStack() as stack:
        if given.sample_rate:
            results = _compare_sampled(stack, given)
        else:
            results = _compare(stack, given.rows, given.days)
    ratios = (
        f"{name} {own.bytes / parquet.bytes:.2f}/{own.bytes / copy.bytes:.1f}"
        f"/{own.cpu / copy.cpu:.1f}"
        for name, (own, parquet, copy) in results.items()
    )
    print("ratios (bytes to Parquet/bytes to COPY/CPU to COPY):", "; ".join(ratios))


if __name__ == "__main__":
    main()
