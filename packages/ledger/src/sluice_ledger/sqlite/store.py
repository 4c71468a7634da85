"""The ledger in one SQLite file, for any number of readers and writers on one machine."""

import contextlib
import fcntl
import json
import os
import shutil
import sqlite3
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from datetime import timedelta
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import ClassVar

from sluice_base import sqlite_scrub
from typing_extensions import override

from sluice_ledger.aggregate.aggregator import Aggregator
from sluice_ledger.aggregate.commit_rows import ExistingRows, LedgerPosition
from sluice_ledger.archive.intake import Intake
from sluice_ledger.archive.ledger import ArchivingLedger
from sluice_ledger.archive.policy import ArchivePolicy, read_policy
from sluice_ledger.batch import BatchResult, RecordBatch, find_block_subjects, from_blocks
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import LedgerError, RefusedError, StoreError
from sluice_ledger.label_health import count_arrivals
from sluice_ledger.label_parser import LabelParser, parser_for
from sluice_ledger.namespaces import KeyDialect, KeyResolver
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.records import (
    Target,
)
from sluice_ledger.sqlite import expiry, lookup
from sluice_ledger.sqlite.erase import SqliteSubjects
from sluice_ledger.sqlite.migration import backfill_counts, create_tables, migrate
from sluice_ledger.sqlite.monitoring import SqliteMonitoring, run_statement
from sluice_ledger.sqlite.schema import COUNTS_VERSION, VERSION
from sluice_ledger.sqlite.snapshot import SqliteSnapshot
from sluice_ledger.sqlite.write import SqliteWriter
from sluice_ledger.ticks import TickClock
from sluice_ledger.validation import can_keep_blocks, validate_records

BUSY_SECONDS = 10.0
RESERVED_BYTES = 256 << 20
"""Disk space that recorded inputs leave free for predictions, labels and rollout state."""
_MIN_SQLITE = (3, 35)
"""The first version with `RETURNING`."""
_BUSY_PAUSE_SECONDS = 0.01
_PRIMARY_CODE = 0xFF
"""Mask for the primary code of an extended result code. Source: sqlite.org/rescode.html"""
_SHRINKABLE = "PRAGMA auto_vacuum = INCREMENTAL"
_FREE_BYTES = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size"
_POSITION = "SELECT last, tick, log_start FROM position"
_TARGETS = (
    "SELECT sequence, deployment, revision, classes, are_texts FROM target WHERE sequence > ?"
)
_DECLARE = """
INSERT INTO target VALUES ((SELECT COALESCE(MAX(sequence), 0) + 1 FROM target), ?, ?, ?, ?)
ON CONFLICT (deployment, revision) DO UPDATE
SET sequence = excluded.sequence, classes = excluded.classes, are_texts = excluded.are_texts
WHERE classes <> excluded.classes OR are_texts <> excluded.are_texts
"""


class SqliteLedger(SqliteMonitoring, ArchivingLedger):
    """A thread-safe `Ledger` in one SQLite file."""

    _LINKS_UNKEYED: ClassVar[bool] = False
    _LINKS: ClassVar[Collection[str]] = SqliteSubjects.DIALECT.links
    _FRAGMENTS: ClassVar[Mapping[str, str]] = SqliteSubjects.DIALECT.fragments
    _KEY_DIALECT: ClassVar[KeyDialect] = KeyDialect(
        asked="json_each(:keys) AS asked",
        request_tables=("prediction", "block", "review", "input_request"),
    )

    def __init__(self, path: Path, clock: Callable[[], float] = time.time) -> None:
        """Open the file, creating it or migrating it to the current version as needed.

        Args:
            path: The database file.
            clock: Returns seconds since the epoch, used to assign records to ticks.

        Raises:
            StoreError: The file cannot be opened, is not a ledger, or has a newer version.
        """
        if sqlite3.sqlite_version_info < _MIN_SQLITE:
            raise StoreError(
                f"{path}: the ledger needs SQLite 3.35 or later, but this Python has"
                f" {sqlite3.sqlite_version}",
                hint="reinstall Sluice with `uv tool install --managed-python --python 3.14`,"
                " whose Python includes a recent SQLite",
                code="DatabaseFailed",
            )
        self._path = path
        self._name = str(path)
        self._clock, self._ticks = clock, TickClock(clock)
        self._lock = threading.Lock()
        self._parsers: dict[tuple[str, str], LabelParser] = {}
        self._last_target = 0
        self._held_seconds = self._released = 0.0
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._connection = _connect(path)
        except (sqlite3.Error, OSError) as error:
            raise self._store_error("open", error) from error
        try:
            with self._transaction("open", "IMMEDIATE") as connection:
                self._prepare(connection)
        except StoreError:
            self._connection.close()
            raise

    def append_blocks(self, blocks: Sequence[PredictionBlock]) -> int:
        """See `BlockLedger.append_blocks`."""
        if self._namespace or not can_keep_blocks(blocks):
            return self.append_predictions(expand_blocks(blocks))
        if self._read_intake_policy():
            return self.append_predictions(from_blocks(blocks))
        filled = [one for one in blocks if one.predictions]
        with self._write_transaction() as (connection, before):
            subjects = SqliteSubjects(connection, self._build_resolver(connection))
            subjects.admit(find_block_subjects(filled), {one.request_id for one in filled})
            spans = {(one.request_id, one.first_row, one.rows.stop) for one in filled}
            existing = lookup.load_rows(connection, spans, self._parsers)
            subjects.complete(existing, filled)
            joined, aggregator = _find_joined(filled, existing), Aggregator(existing, before)
            for is_joined, run in groupby(filled, lambda one: one.request_id in joined):
                if is_joined:
                    aggregator.add_batch(RecordBatch(predictions=tuple(from_blocks(list(run)))))
                    continue
                for block in run:
                    aggregator.add_unjoined(block)
            SqliteWriter(connection).write_commit(aggregator.rows, before, aggregator.position)
            subjects.inputs.write_labels(aggregator.rows, {})
            count_arrivals(subjects.execute, (), aggregator.unmatched, self._clock())
        return aggregator.position.last - before.last

    @override
    def append(self, batches: Sequence[RecordBatch]) -> tuple[BatchResult, ...]:
        """See `DatabaseLedger.append`."""
        with self._write_transaction() as (connection, before):
            resolver = self._build_resolver(connection)
            subjects = SqliteSubjects(connection, resolver)
            intake = Intake(subjects, self._read_intake_policy(), self._clock())
            resolved = resolver.resolve_batches(intake.select(batches))
            batches = [one.batch for one in resolved]
            self._admit(subjects, batches)
            existing = lookup.load_for_batches(connection, batches, self._parsers)
            subjects.complete(existing, (one for batch in batches for one in batch.predictions))
            existing.recorded = recorded = subjects.find_recorded(batches)
            intake.complete(existing, batches)
            aggregator = Aggregator(existing, before, batches)
            results = tuple(one.report(aggregator.add_batch(one.batch)) for one in resolved)
            SqliteWriter(connection).write_commit(aggregator.rows, before, aggregator.position)
            find_period = partial(expiry.find_elapsed_period, self._path, connection, before.tick)
            subjects.inputs.write_labels(aggregator.rows, recorded)
            results = self._report_expiry(results, find_period)
            intake.count_labels(batches, results, aggregator.unmatched)
            return intake.report(results)

    @override
    def append_inputs(self, block: InputBlock) -> int:
        """See `InputStore.append_inputs`."""
        if isinstance(free := _free_bytes(self._path), int) and free < RESERVED_BYTES:
            raise LedgerError(
                f"the ledger's disk has less than {RESERVED_BYTES >> 20} MiB free",
                hint="free some space, or lower spec.recording.maxSize",
                code="DatabaseFailed",
            )
        return super().append_inputs(block)

    @override
    def expire_inputs(self) -> None:
        """Also overwrite the deleted bytes, as `expire` does."""
        with self._transaction("read", "DEFERRED") as connection:
            connection.execute("PRAGMA secure_delete = ON")
        super().expire_inputs()

    def declare_targets(self, targets: Iterable[Target]) -> None:
        """See `Ledger.declare_targets`."""
        fit, refusals = validate_records(targets)
        fit = self._with_keys(fit)
        with self._transaction("write", "IMMEDIATE") as connection:
            for one in fit:
                classes = json.dumps(one.classes)
                connection.execute(_DECLARE, (one.deployment, one.revision, classes, one.are_texts))
        if refusals:
            raise RefusedError(self._name, refusals)

    def expire(self, retention: timedelta, *, dry_run: bool = False) -> dict[str, int]:
        """Delete the records that arrived more than `retention` ago, and count them by kind.

        Labelled review rows, the counts of gates and the audit log stay.

        Raises:
            StoreError: Some records may remain. A retry may help.
        """
        with self._transaction("read", "DEFERRED") as connection:
            limits = expiry.find_limits(connection, self._clock() - retention.total_seconds())
            if dry_run:
                return dict(expiry.count_expired(connection, limits))
            connection.execute("PRAGMA secure_delete = ON")
        counts, has_more = Counter[str](), True
        while has_more:
            with self._take_turn() as connection:
                counts += (deleted := expiry.delete_expired(connection, limits))
            has_more = bool(deleted)
        for table in expiry.DETAILS:
            self._expire_details(table, limits)
        return dict(counts)

    def _expire_details(self, table: str, limits: expiry.Limits) -> None:
        keys: list[expiry.Key] = [()]
        while True:
            with self._transaction("read", "DEFERRED") as connection:
                if not (keys := expiry.find_details(connection, table, limits, keys[-1])):
                    return
            with self._take_turn() as connection:
                expiry.delete_details(connection, table, limits, keys)

    def purge(self) -> None:
        """Rewrite the file without its deleted bytes, and empty its log. Other writers wait.

        Raises:
            StoreError: Deleted bytes may remain. A retry may help.
        """
        try:
            sqlite_scrub.purge(self._path, BUSY_SECONDS)
        except sqlite3.Error as error:
            if _get_code(error) != sqlite3.SQLITE_BUSY:
                raise self._store_error("overwrite deleted data", error) from error
            raise StoreError(
                f"{self._path}: cannot overwrite deleted data while another process has an open"
                " transaction",
                hint="try again once that has finished",
                code="DatabaseFailed",
            ) from error

    def count_free_bytes(self) -> int:
        """Return the size of the file's free pages, which new records reuse."""
        with self._transaction("read", "DEFERRED") as connection:
            return int(connection.execute(_FREE_BYTES).fetchone()[0])

    @override
    def close(self) -> None:
        """Close the file. Further calls raise `StoreError`."""
        with self._lock:
            self._connection.close()

    @override
    def read_archive_policy(self) -> ArchivePolicy | None:
        return read_policy(self._path)

    @override
    @contextlib.contextmanager
    def _lock_archive(self) -> Generator[bool]:
        with contextlib.ExitStack() as stack:
            is_locked = True
            try:
                file = stack.enter_context(self._path.with_name("archive.lock").open("a"))
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                is_locked = False
            except OSError as error:
                raise self._store_error("lock the archive", error) from error
            yield is_locked

    def _prepare(self, connection: sqlite3.Connection) -> None:
        """Create or migrate the tables, unless another process has already done so."""
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if version == VERSION:
            return
        tables = connection.execute("SELECT COUNT(*) FROM sqlite_master").fetchone()[0]
        if not version and not tables:
            create_tables(connection)
        elif 0 < version < VERSION:
            migrate(connection, version, self._clock())
            if version < COUNTS_VERSION:
                self._load_targets(connection)
                backfill_counts(connection, self._parsers)
        else:
            raise StoreError(
                f"{self._path}: the file has ledger schema version {version}, but this version of"
                f" Sluice uses {VERSION}",
                hint="use another file, or the version of Sluice that wrote it",
                code="UnsupportedSchemaVersion",
            )

    @contextlib.contextmanager
    def _write_transaction(self) -> Generator[tuple[sqlite3.Connection, LedgerPosition]]:
        """Yield the connection and the ledger's position, holding the writer lock until commit."""
        with self._transaction("write", "IMMEDIATE") as connection:
            self._load_targets(connection)
            last, tick, log_start = connection.execute(_POSITION).fetchone()
            tick = self._ticks.advance(tick)
            yield connection, LedgerPosition(last, lookup.DAY, tick, log_start)

    @override
    @contextlib.contextmanager
    def _begin_resolving(self) -> Generator[KeyResolver]:
        with self._transaction("write", "IMMEDIATE") as connection:
            yield self._build_resolver(connection)

    @override
    @contextlib.contextmanager
    def _begin_subjects(self) -> Generator[SqliteSubjects]:
        with self._take_turn() as connection:
            yield SqliteSubjects(connection, self._build_resolver(connection))

    @contextlib.contextmanager
    def _take_turn(self) -> Generator[sqlite3.Connection]:
        """Begin one of a series of writes. SQLite has no queue, so the series pauses for others."""
        rest = self._released + sqlite_scrub.PAUSE_SECONDS - time.monotonic()
        if rest <= 0 or self._held_seconds > sqlite_scrub.STEP_SECONDS:
            self._held_seconds = 0.0
            time.sleep(max(rest, 0))
        began = time.monotonic()
        with self._transaction("write", "IMMEDIATE") as connection:
            yield connection
        self._released = time.monotonic()
        self._held_seconds += self._released - began

    def _build_resolver(self, connection: sqlite3.Connection) -> KeyResolver:
        return KeyResolver(partial(run_statement, connection), self._KEY_DIALECT, lookup.DAY)

    @override
    def _load_targets(self, connection: sqlite3.Connection) -> None:
        for number, *who, classes, are_texts in connection.execute(_TARGETS, (self._last_target,)):
            deployment, revision = who
            target = Target(
                deployment=deployment,
                revision=revision,
                classes=tuple(json.loads(classes)),
                are_texts=bool(are_texts),
            )
            self._parsers[deployment, revision] = parser_for(target)
            self._last_target = max(self._last_target, number)

    @override
    @contextlib.contextmanager
    def _snapshot(self) -> Generator[SqliteSnapshot]:
        with self._transaction("read", "DEFERRED") as connection:
            last, tick, _ = connection.execute(_POSITION).fetchone()
            yield SqliteSnapshot(
                connection=connection,
                last=last,
                tick=tick,
                now=self._clock(),
                read_retention=partial(expiry.read_retention, self._path),
            )

    @override
    def _store_tick(self, tick: int) -> None:
        with self._transaction("update the ledger's clock", "IMMEDIATE") as connection:
            connection.execute("UPDATE position SET tick = MAX(tick, ?)", (tick,))

    @override
    @contextlib.contextmanager
    def _transaction(self, verb: str, kind: str) -> Generator[sqlite3.Connection]:
        with self._lock:
            try:
                self._connection.execute(f"BEGIN {kind}")
                with self._rollback_on_error():
                    yield self._connection
                    self._connection.execute("COMMIT")
            except sqlite3.Error as error:
                raise self._store_error(verb, error) from error

    @contextlib.contextmanager
    def _rollback_on_error(self) -> Generator[None]:
        try:
            yield
        except BaseException:
            # SQLite rolls back automatically on a full disk, and a second rollback is an error.
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            raise

    def _store_error(self, verb: str, broken: Exception) -> StoreError:
        if _get_code(broken) in {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}:
            return StoreError(
                f"{self._path}: cannot {verb}: {broken}",
                hint="restore the file from a backup, or move it and its -wal and -shm files"
                " elsewhere to start an empty ledger",
                code="DatabaseCorrupt",
            )
        return StoreError(
            f"{self._path}: cannot {verb}: {_explain(broken, self._path)}; existing records are"
            " intact",
            code="DatabaseFailed",
        )


def _find_joined(blocks: Iterable[PredictionBlock], existing: ExistingRows) -> set[str]:
    """Return the requests whose new rows have other records, whether stored or in these blocks."""
    joined = existing.list_requests()
    ends: dict[str, int] = {}
    for block in blocks:
        if block.first_row < ends.get(block.request_id, 0):
            joined.add(block.request_id)
        ends[block.request_id] = block.rows.stop
    return joined


def _connect(path: Path) -> sqlite3.Connection:
    """Connect in WAL mode, so readers never wait, and with full sync, so commits are durable."""
    connection = sqlite3.connect(
        path, timeout=BUSY_SECONDS, isolation_level=None, check_same_thread=False
    )
    try:
        _use_write_ahead_log(connection)
        connection.execute("PRAGMA synchronous = FULL")
        # On macOS, fsync may reorder writes, so that a power failure could corrupt the file.
        connection.execute("PRAGMA checkpoint_fullfsync = ON")
        connection.execute(lookup.CREATE_WANTED)
        # PostgreSQL's function, for the statements that both databases share.
        connection.create_function("decode", 2, lambda text, _: bytes.fromhex(text))
    except sqlite3.Error:
        connection.close()
        raise
    return connection


def _use_write_ahead_log(connection: sqlite3.Connection) -> None:
    """Enable WAL mode with retries, as SQLite does not wait for others opening a new file."""
    deadline = time.monotonic() + BUSY_SECONDS
    while True:
        try:
            if not connection.execute("PRAGMA page_count").fetchone()[0]:
                connection.execute(_SHRINKABLE)  # it has no effect after the first write
            connection.execute("PRAGMA journal_mode = WAL")
        except sqlite3.OperationalError as error:
            is_busy = error.sqlite_errorcode & _PRIMARY_CODE == sqlite3.SQLITE_BUSY
            if not is_busy or time.monotonic() > deadline:
                raise
            time.sleep(_BUSY_PAUSE_SECONDS)
        else:
            return


def _get_code(broken: Exception) -> int:
    return getattr(broken, "sqlite_errorcode", 0) & _PRIMARY_CODE


def _explain(broken: Exception, path: Path) -> str:
    """Describe the root cause of an error, even if SQLite reports only its symptom."""
    code = _get_code(broken)
    if code == sqlite3.SQLITE_BUSY:
        return f"another process is writing to it ({broken}); try again once that has finished"
    if code in {sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN}:
        for one in (path, path.parent):
            if one.exists() and not os.access(one, os.W_OK):
                return f"the current user cannot write to {one} ({broken})"
    return f"{broken} ({_free_bytes(path)} bytes free)"


def _free_bytes(path: Path) -> int | str:
    existing = next((p for p in path.parents if p.exists()), Path("/"))
    try:
        return shutil.disk_usage(existing).free
    except OSError:
        return "unknown"
