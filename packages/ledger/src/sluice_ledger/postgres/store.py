"""The ledger on PostgreSQL, for any number of readers and writers on any number of machines."""

import contextlib
import time
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, date, datetime, timedelta
from functools import partial
from itertools import takewhile
from typing import Any, ClassVar

import psycopg
from sqlalchemy import Connection, text
from sqlalchemy.exc import SQLAlchemyError
from typing_extensions import override

from sluice_ledger.aggregate.aggregator import Aggregator
from sluice_ledger.aggregate.commit_rows import LedgerPosition
from sluice_ledger.archive.intake import Intake
from sluice_ledger.archive.ledger import ArchivingLedger
from sluice_ledger.archive.policy import ArchivePolicy
from sluice_ledger.batch import BatchResult, RecordBatch
from sluice_ledger.errors import ReadOnlyError, RefusedError, StoreError
from sluice_ledger.namespaces import KeyDialect, KeyResolver
from sluice_ledger.postgres import lookup, partition
from sluice_ledger.postgres.engine import (
    begin,
    build_engine,
    is_read_only,
    run_statement,
)
from sluice_ledger.postgres.erase import PostgresSubjects
from sluice_ledger.postgres.migrate import (
    MONITORING_VERSION,
    backfill_aggregates,
    backfill_labelled_answers,
    migrate,
)
from sluice_ledger.postgres.monitoring import PostgresMonitoring
from sluice_ledger.postgres.partition import has_dropped_days, make_days
from sluice_ledger.postgres.request_index import STATE, RequestIndex, expire_requests
from sluice_ledger.postgres.snapshot import PostgresSnapshot
from sluice_ledger.postgres.write import PostgresWriter
from sluice_ledger.records import (
    Target,
)
from sluice_ledger.retention import Retention
from sluice_ledger.snapshot import Rows
from sluice_ledger.ticks import TickClock, to_tick
from sluice_ledger.validation import validate_records

_LOCK_ARCHIVE = f"SELECT pg_try_advisory_xact_lock({0x534C5541})"
_BEGIN_APPEND = (
    lookup.LOCK_WRITER,
    STATE,
    # A search for a row could first read millions of deleted ones. VACUUM truncates an empty table.
    "SELECT EXISTS (SELECT FROM erased), pg_relation_size('held_outcome') > 0",
)
"""Each statement has its own snapshot, so the last two see all commits before the lock."""


def utc_today() -> date:
    """Return the current UTC date, which selects the partition."""
    return datetime.now(UTC).date()


class PostgresLedger(PostgresMonitoring, ArchivingLedger):
    """A thread-safe `Ledger` in a PostgreSQL database."""

    _LINKS_UNKEYED: ClassVar[bool] = True
    _LINKS: ClassVar[Collection[str]] = PostgresSubjects.DIALECT.links
    _FRAGMENTS: ClassVar[Mapping[str, str]] = PostgresSubjects.DIALECT.fragments
    _KEY_DIALECT: ClassVar[KeyDialect] = KeyDialect(
        asked="json_array_elements_text(CAST(:keys AS json)) AS asked (value)",
        request_tables=("review", "input_request"),
    )

    def __init__(
        self,
        url: str,
        today: Callable[[], date] = utc_today,
        clock: Callable[[], float] = time.time,
        secrets: Sequence[str] = (),
        retention: Retention | None = None,
        *,
        archive: ArchivePolicy | None = None,
    ) -> None:
        """Connect to the database and migrate it to the current schema version.

        Args:
            url: The database URL.
            today: Returns the day to store new records under.
            clock: Returns seconds since the epoch, used to assign records to ticks.
            secrets: The secrets for the digests of subjects. See `sluice_ledger.subject_keys`.
            retention: The setting by which the caller maintains the partitions, if known.
            archive: Where to archive the predictions that this object writes.

        Raises:
            StoreError: The database is unreachable, has a newer schema, or has fsync disabled.
            LedgerError: The URL is not a valid PostgreSQL URL.
        """
        self._today = today
        self._archive = archive
        self._retention = retention
        self._secrets = secrets
        self._clock, self._ticks = clock, TickClock(clock)
        self._engine = build_engine(url)
        self._name = self._engine.url.render_as_string(hide_password=True)
        try:
            self._prepare()
        except StoreError:
            self._engine.dispose()
            raise

    @override
    def append(self, batches: Sequence[RecordBatch]) -> tuple[BatchResult, ...]:
        """See `DatabaseLedger.append`."""
        with self._begin("write", queries=_BEGIN_APPEND) as (connection, first):
            (position,), state, (flags,) = first
            present = self._advance(connection, LedgerPosition(*position))
            index = RequestIndex(connection, state)
            resolver = self._build_resolver(connection, present, index)
            subjects = PostgresSubjects(connection, self._secrets, present.day, resolver)
            subjects.has_tombstones, subjects.may_hold_outcomes = flags
            intake = Intake(subjects, self._read_intake_policy(), self._clock())
            resolved = resolver.resolve_batches(intake.select(batches))
            batches = [one.batch for one in resolved]
            self._admit(subjects, batches)
            existing = lookup.load_existing_rows(connection, batches, index)
            subjects.complete(existing, (one for batch in batches for one in batch.predictions))
            existing.recorded = recorded = subjects.find_recorded(batches)
            intake.complete(existing, batches)
            aggregator = Aggregator(existing, present, batches)
            results = tuple(one.report(aggregator.add_batch(one.batch)) for one in resolved)
            writer = PostgresWriter(connection, present.day, index)
            writer.write_commit(aggregator.rows, aggregator.position)
            subjects.inputs.write_labels(aggregator.rows, recorded)
            results = self._report_expiry(results, partial(self._find_elapsed_period, connection))
            intake.count_labels(batches, results, aggregator.unmatched)
            return intake.report(results)

    def declare_targets(self, targets: Iterable[Target]) -> None:
        """See `Ledger.declare_targets`."""
        fit, refusals = validate_records(targets)
        if fit := self._with_keys(fit):
            with self._write_transaction("write") as (connection, _):
                connection.execute(text(lookup.DECLARE), [_target_values(one) for one in fit])
        if refusals:
            raise RefusedError(self._name, refusals)

    def maintain_partitions(self, days: int) -> tuple[date, ...]:
        """Create upcoming partitions, drop those older than `days`, and return the dropped days.

        Days that a long reader has open are left for a later call.

        Raises:
            StoreError: Maintenance did not finish. A retry may help.
        """
        verb = "maintain the daily partitions"
        with self._write_transaction(verb) as (connection, present):
            make_days(connection, present.day)
            # One write with a wrong date has moved `present.day` for good.
            first_day = min(present.day, self._today()) - timedelta(days=days)
            expired = partition.list_expired_days(connection, first_day)
        dropped = tuple(takewhile(self._drop_day, expired))
        kept = min(expired[len(dropped) :], default=first_day)
        with self._write_transaction(verb) as (connection, present):
            partition.delete_counts(connection, kept)
            expire_requests(connection, kept, present.day)
        for table in partition.LARGE:
            has_more = True
            while has_more:
                with self._transaction(verb) as connection:
                    has_more = partition.delete_some_rows(connection, table, kept)
        self._expire_monitoring(first_day)
        self.expire_inputs()
        if first_day - kept > timedelta(days=1):
            raise StoreError(
                f"{self._name}: cannot delete the expired records of {kept} while another"
                " transaction reads the tables; writes continue",
                hint="wait for the backup or export to finish, or find it in pg_stat_activity",
                code="DatabaseFailed",
            )
        return dropped

    def _drop_day(self, day: date) -> bool:
        with self._write_transaction("delete expired records") as (connection, _):
            return partition.drop_day(connection, day)

    @override
    def close(self) -> None:
        """Close all connections."""
        self._engine.dispose()

    @override
    def read_archive_policy(self) -> ArchivePolicy | None:
        return self._archive

    @override
    @contextlib.contextmanager
    def _lock_archive(self) -> Generator[bool]:
        """Hold the lock in a transaction, because a pooler does not preserve a session."""
        with self._transaction("lock the archive") as connection:
            is_locked = connection.exec_driver_sql(_LOCK_ARCHIVE).scalar_one()
            connection.exec_driver_sql("SET LOCAL idle_in_transaction_session_timeout = 0")
            yield is_locked

    def _find_period(self, connection: Connection) -> timedelta | None:
        execute = partial(run_statement, connection)
        return self._retention.find_period(execute, self._clock()) if self._retention else None

    def _find_elapsed_period(self, connection: Connection) -> timedelta | None:
        return self._find_period(connection) if has_dropped_days(connection) else None

    def _prepare(self) -> None:
        with self._transaction("open") as connection:
            if connection.execute(text("SHOW fsync")).scalar_one() != "on":
                raise StoreError(
                    f"{self._name}: PostgreSQL runs with fsync = off, so a host crash could lose"
                    " committed records",
                    hint="set fsync = on",
                    code="FsyncDisabled",
                )
            before = migrate(connection)
            day = max(lookup.lock_writer(connection).day, self._today())
            make_days(connection, day)
            if before == 1:
                backfill_aggregates(connection, day, to_tick(self._clock()))
            if 0 < before < MONITORING_VERSION:
                backfill_labelled_answers(connection)

    @contextlib.contextmanager
    def _write_transaction(self, verb: str) -> Generator[tuple[Connection, LedgerPosition]]:
        """Yield the connection and the ledger's position, holding the writer lock until commit."""
        with self._transaction(verb) as connection:
            yield connection, self._advance(connection, lookup.lock_writer(connection))

    def _advance(self, connection: Connection, found: LedgerPosition) -> LedgerPosition:
        # A clock that moves backwards must not reopen a day or a tick.
        today = max(found.day, self._today())
        if today > found.day:
            make_days(connection, today, ahead=0)
            connection.execute(text("UPDATE arrival SET write_day = :day"), {"day": today})
        return found._replace(day=today, tick=self._ticks.advance(found.tick))

    @override
    @contextlib.contextmanager
    def _begin_resolving(self) -> Generator[KeyResolver]:
        with self._write_transaction("write") as (connection, present):
            yield self._build_resolver(connection, present)

    @override
    @contextlib.contextmanager
    def _begin_subjects(self) -> Generator[PostgresSubjects]:
        with self._write_transaction("write") as (connection, present):
            resolver = self._build_resolver(connection, present)
            yield PostgresSubjects(connection, self._secrets, present.day, resolver)

    def _build_resolver(
        self, connection: Connection, present: LedgerPosition, index: RequestIndex | None = None
    ) -> KeyResolver:
        load_holders = partial(lookup.load_holders, index or RequestIndex(connection))
        execute = partial(run_statement, connection)
        return KeyResolver(execute, self._KEY_DIALECT, present.day, load_holders)

    @override
    def _store_tick(self, tick: int) -> None:
        with self._transaction("update the ledger's clock") as connection:
            connection.execute(text("UPDATE arrival SET tick = GREATEST(tick, :t)"), {"t": tick})

    @override
    @contextlib.contextmanager
    def _snapshot(self) -> Generator[PostgresSnapshot]:
        with self._transaction("read", "REPEATABLE READ") as connection:
            last, tick = connection.execute(text("SELECT last, tick FROM arrival")).one()
            yield PostgresSnapshot(
                connection=connection,
                last=last,
                tick=tick,
                now=self._clock(),
                read_retention=partial(self._find_period, connection),
            )

    @override
    @contextlib.contextmanager
    def _transaction(self, verb: str, isolation: str = "READ COMMITTED") -> Generator[Connection]:
        with self._begin(verb, isolation) as (connection, _):
            yield connection

    @contextlib.contextmanager
    def _begin(
        self, verb: str, isolation: str = "READ COMMITTED", queries: Sequence[str] = ()
    ) -> Generator[tuple[Connection, list[Rows]]]:
        try:
            with begin(self._engine, isolation, queries) as begun:
                yield begun
        except (SQLAlchemyError, psycopg.Error) as error:
            if is_read_only(error):
                raise ReadOnlyError(
                    f"the database is read-only: {self._name}: cannot {verb}:"
                    f" {_format_database_error(error)}; existing records are intact",
                    hint="finish the failover, or connect to the primary's address; on a primary,"
                    " check its free space and default_transaction_read_only",
                    code="DatabaseFailed",
                ) from error
            raise StoreError(
                f"{self._name}: cannot {verb}: {_format_database_error(error)}; existing records"
                " are intact",
                hint="check that the database is reachable and has free space, then try again",
                code="DatabaseFailed",
            ) from error


def _target_values(target: Target) -> dict[str, Any]:
    return {**asdict(target), "classes": list(target.classes)}


def _format_database_error(broken: Exception) -> str:
    said = (
        broken.orig if isinstance(broken, SQLAlchemyError) and hasattr(broken, "orig") else broken
    )
    return (str(said) or type(broken).__name__).strip().splitlines()[0]
