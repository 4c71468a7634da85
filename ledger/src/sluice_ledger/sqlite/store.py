"""The ledger in one SQLite file, for any number of readers and writers on one machine."""

import contextlib
import inspect
import json
import math
import os
import re
import shutil
import sqlite3
import threading
import time
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import asdict, fields, replace
from functools import partial
from pathlib import Path
from typing import cast

from typing_extensions import override

from sluice_ledger.absolute_error import compute_absolute_error, sum_errors, sum_paired_errors
from sluice_ledger.base import DatabaseLedger
from sluice_ledger.batch import BatchResult, add_refusals
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import RefusedError, StoreError
from sluice_ledger.label_parser import LabelParser, is_right, parser_for
from sluice_ledger.queries import Query, Result
from sluice_ledger.records import (
    ArmOutcomes,
    BinnedScores,
    CohortErrors,
    CohortOutcomes,
    Conflicts,
    KpiDefinition,
    KpiEvent,
    KpiOutcomes,
    Label,
    MaturityQuery,
    PairedErrors,
    PairedOutcomes,
    PairedPredictions,
    PairQuery,
    PredictedClasses,
    Prediction,
    Score,
    ScoreBins,
    ScoreDeciles,
    Target,
    WorthOutcomes,
)
from sluice_ledger.score import MAX_SCORES, compute_deciles, count_by_bin, parse_score
from sluice_ledger.segments import CohortSegments, PairedSegments
from sluice_ledger.sqlite.bulk_insert import insert_blocks
from sluice_ledger.sqlite.insert import BatchInsert, Record, insert_batch, insert_each
from sluice_ledger.sqlite.migration import create_tables, migrate
from sluice_ledger.sqlite.monitoring import SqliteMonitoring
from sluice_ledger.sqlite.packed_blocks import count_classes, read_latest, read_new
from sluice_ledger.sqlite.queries import (
    AGREEMENT,
    COHORT,
    COHORT_WITH_LABEL,
    DECLARE,
    FIRST_ANSWERS,
    FIRST_PAIRS,
    FIRST_PAIRS_WITH_LABEL,
    KPI,
    NEW_ANSWERS,
    NEW_PAIRS,
    NEW_PAIRS_WITH_LABEL,
    PACKED_COHORT,
    PRESENT,
    TARGETS,
    USERS,
    WAITING_PAIRS,
    WORTH,
)
from sluice_ledger.sqlite.schema import VERSION
from sluice_ledger.sqlite.segment_counts import SegmentCounter
from sluice_ledger.ticks import SHOWN_CLASSES, maturity_values, to_tick
from sluice_ledger.validation import can_keep_blocks, validate_records

BUSY_SECONDS = 10.0
_BUSY_PAUSE_SECONDS = 0.01
_PRIMARY_CODE = 0xFF
"""Mask for the primary code of an extended result code. Source: sqlite.org/rescode.html"""


class SqliteLedger(SqliteMonitoring, DatabaseLedger):
    """A thread-safe `Ledger` in one SQLite file."""

    def __init__(self, path: Path, clock: Callable[[], float] = time.time) -> None:
        """Open the file, creating it or migrating it to the current version as needed.

        Args:
            path: The database file.
            clock: Returns seconds since the epoch, used to assign records to ticks.

        Raises:
            StoreError: The file cannot be opened, is not a ledger, or has a newer version.
        """
        self._path = path
        self._name = str(path)
        self._clock = clock
        self._lock = threading.Lock()
        self._parsers: dict[tuple[str, str], LabelParser] = {}
        self._last_target = 0
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            self._connection = _connect(path)
            self._connection.create_function("is_wrong", 4, self._is_wrong)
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
        if not can_keep_blocks(blocks):
            return self.append_predictions(expand_blocks(blocks))
        return self._write_batch(partial(insert_blocks, blocks=blocks)).new

    @override
    def take_labels(self, labels: Iterable[Label], *, answered_only: bool = False) -> BatchResult:
        """See `Ledger.take_labels`."""
        return self._insert(labels, answered_only=answered_only)

    @override
    def take_events(self, events: Iterable[KpiEvent]) -> BatchResult:
        """See `Ledger.take_events`."""
        return self._insert(events)

    def declare_targets(self, targets: Iterable[Target]) -> None:
        """See `Ledger.declare_targets`."""
        fit, refusals = validate_records(targets)
        with self._transaction("write", "IMMEDIATE") as connection:
            for one in fit:
                classes = json.dumps(one.classes)
                connection.execute(DECLARE, (one.deployment, one.revision, classes, one.are_texts))
        if refusals:
            raise RefusedError(self._name, refusals)

    @override
    def query(self, query: Query[Result]) -> Result:
        """See `Ledger.query`. SQLite joins records on read, so it has its own statements."""
        values = query.to_dict()
        name = re.sub(r"(?<!^)([A-Z])", r"_\1", type(query).__name__.removesuffix("Query")).lower()
        method = getattr(self, name)
        groups = {
            "pairs": PairQuery,
            "due": MaturityQuery,
            "figure": KpiDefinition,
            "bins": ScoreBins,
        }
        arguments = [
            groups[one](**{part.name: values[part.name] for part in fields(groups[one])})
            if one in groups
            else values[one]
            for one in inspect.signature(method).parameters
        ]
        return cast("Result", method(*arguments))

    @override
    def paired_outcomes(
        self, deployment: str, stable: str, candidate: str, cursor: int
    ) -> PairedOutcomes:
        """See `Ledger.paired_outcomes`."""
        pair = {"deployment": deployment, "stable": stable, "candidate": candidate}
        asked = {**pair, "cursor": cursor}
        with self._snapshot() as (connection, last, _):
            counts = connection.execute(NEW_PAIRS if cursor else FIRST_PAIRS, asked).fetchone()
            waiting = connection.execute(WAITING_PAIRS, asked).fetchone() or (0,)
        worse, same, better, both_wrong = counts
        return PairedOutcomes(
            worse=worse,
            same=same,
            better=better,
            unlabelled=waiting[0],
            cursor=last,
            both_wrong=both_wrong,
        )

    @override
    def arm_outcomes(self, deployment: str, revision: str, cursor: int) -> ArmOutcomes:
        """See `Ledger.arm_outcomes`."""
        asked = {"deployment": deployment, "revision": revision, "cursor": cursor}
        with self._snapshot() as (connection, last, _):
            counts = connection.execute(NEW_ANSWERS if cursor else FIRST_ANSWERS, asked).fetchone()
        total, wrong = counts
        return ArmOutcomes(total=total, wrong=wrong, cursor=last)

    @override
    def kpi_outcomes(self, deployment: str, revision: str, name: str, cursor: int) -> KpiOutcomes:
        """See `Ledger.kpi_outcomes`."""
        asked = {"deployment": deployment, "revision": revision, "name": name, "cursor": cursor}
        with self._snapshot() as (connection, last, _):
            count, total, squares = connection.execute(KPI, asked).fetchone()
        return KpiOutcomes(count=count, total=float(total), squares=float(squares), cursor=last)

    @override
    def cohort_outcomes(self, due: MaturityQuery) -> CohortOutcomes:
        """See `Ledger.cohort_outcomes`."""
        with self._current_snapshot() as (connection, last, tick):
            asked = {**maturity_values(due, tick), "last": last}
            matured, labelled, wrong = connection.execute(COHORT, asked).fetchone()
            (packed,) = connection.execute(PACKED_COHORT, asked).fetchone()
            users = _count_users(connection, due, asked)
        return CohortOutcomes(
            users=users,
            matured=matured + packed,
            labelled=labelled,
            wrong=wrong,
            cursor=max(due.cursor, asked["horizon"]),
        )

    @override
    def worth_outcomes(self, due: MaturityQuery, figure: KpiDefinition) -> WorthOutcomes:
        """See `Ledger.worth_outcomes`."""
        with self._current_snapshot() as (connection, last, tick):
            asked = {**maturity_values(due, tick), "last": last, "name": figure.name}
            sums = connection.execute(WORTH, asked).fetchall()
            (packed,) = connection.execute(PACKED_COHORT, asked).fetchone()
        worth = [figure.clip(total or 0.0) for (total,) in sums] + [figure.clip(0.0)] * packed
        return WorthOutcomes(
            count=len(worth),
            total=math.fsum(worth),
            squares=math.fsum(value * value for value in worth),
            cursor=max(due.cursor, asked["horizon"]),
        )

    @override
    def paired_errors(self, pairs: PairQuery, highest: float | None = None) -> PairedErrors:
        """See `Ledger.paired_errors`."""
        asked = asdict(pairs)
        query = NEW_PAIRS_WITH_LABEL if pairs.cursor else FIRST_PAIRS_WITH_LABEL
        with self._snapshot() as (connection, last, _):
            classifiers = self._find_classifiers(pairs.deployment, pairs.stable, pairs.candidate)
            found = [] if classifiers else connection.execute(query, asked).fetchall()
            waiting = connection.execute(WAITING_PAIRS, asked).fetchone() or (0,)
        errors = (
            (compute_absolute_error(stable, label), compute_absolute_error(candidate, label))
            for stable, candidate, label in found
        )
        return PairedErrors(
            count=len(found),
            sums=sum_paired_errors(errors, highest),
            unlabelled=waiting[0],
            cursor=last,
            classifiers=classifiers,
        )

    @override
    def cohort_errors(self, due: MaturityQuery, highest: float | None = None) -> CohortErrors:
        """See `Ledger.cohort_errors`."""
        with self._current_snapshot() as (connection, last, tick):
            asked = {**maturity_values(due, tick), "last": last}
            classifiers = self._find_classifiers(due.deployment, due.revision)
            found = connection.execute(COHORT_WITH_LABEL, asked).fetchall()
            (packed,) = connection.execute(PACKED_COHORT, asked).fetchone()
            users = _count_users(connection, due, asked)
        known = [(answer, label) for answer, label in found if label is not None]
        errors = () if classifiers else (compute_absolute_error(*one) for one in known)
        return CohortErrors(
            matured=len(found) + packed,
            labelled=len(known),
            users=users,
            sums=sum_errors(errors, highest),
            cursor=max(due.cursor, asked["horizon"]),
            classifiers=classifiers,
        )

    @override
    def paired_segments(
        self, pairs: PairQuery, columns: Sequence[str], highest: float | None = None
    ) -> PairedSegments:
        """See `Ledger.paired_segments`."""
        with self._snapshot() as (connection, last, _):
            classifiers = self._find_classifiers(pairs.deployment, pairs.stable, pairs.candidate)
            total, counts = SegmentCounter(
                connection=connection,
                values=asdict(pairs),
                defined_by=pairs.candidate,
                columns=columns,
                is_wrong=self._is_wrong,
                has_errors=not classifiers,
                highest=highest,
            ).count_pairs()
        return PairedSegments(total=total, columns=counts, cursor=last, classifiers=classifiers)

    @override
    def cohort_segments(
        self,
        due: MaturityQuery,
        defined_by: str,
        columns: Sequence[str],
        highest: float | None = None,
    ) -> CohortSegments:
        """See `Ledger.cohort_segments`."""
        with self._current_snapshot() as (connection, last, tick):
            values = {**maturity_values(due, tick), "last": last}
            classifiers = self._find_classifiers(due.deployment, due.revision)
            total, counts = SegmentCounter(
                connection=connection,
                values=values,
                defined_by=defined_by,
                columns=columns,
                is_wrong=self._is_wrong,
                has_errors=not classifiers,
                highest=highest,
            ).count_cohort()
            total = replace(total, users=_count_users(connection, due, values))
        cursor = max(due.cursor, values["horizon"])
        return CohortSegments(total=total, columns=counts, cursor=cursor, classifiers=classifiers)

    @override
    def predicted_classes(self, deployment: str, revision: str, cursor: int) -> PredictedClasses:
        """See `Ledger.predicted_classes`."""
        asked = {"deployment": deployment, "revision": revision, "cursor": cursor}
        with self._snapshot() as (connection, last, _):
            counts = count_classes(connection, asked)
        found = sorted(counts.items(), key=lambda one: (-one[1], one[0]))
        shown, others = found[:SHOWN_CLASSES], found[SHOWN_CLASSES:]
        return PredictedClasses(
            counts=tuple(shown), rest=sum(often for _, often in others), cursor=last
        )

    @override
    def score_deciles(self, deployment: str, revision: str, score: Score) -> ScoreDeciles:
        """See `Ledger.score_deciles`."""
        asked = {"deployment": deployment, "revision": revision, "most": MAX_SCORES}
        with self._snapshot() as (connection, _, _):
            found = read_latest(connection, score, asked)
        scores = [one for value in found if (one := parse_score(value)) is not None]
        return ScoreDeciles(
            edges=compute_deciles(scores), scores=len(scores), rest=len(found) - len(scores)
        )

    @override
    def binned_scores(
        self, deployment: str, revision: str, bins: ScoreBins, cursor: int
    ) -> BinnedScores:
        """See `Ledger.binned_scores`."""
        asked = {"deployment": deployment, "revision": revision, "cursor": cursor}
        with self._snapshot() as (connection, last, _):
            found = read_new(connection, bins.score, asked)
            counts, rest = count_by_bin(map(parse_score, found), bins.edges)
        return BinnedScores(counts=counts, rest=rest, cursor=last)

    @override
    def paired_predictions(
        self, deployment: str, stable: str, candidate: str, cursor: int
    ) -> PairedPredictions:
        """See `Ledger.paired_predictions`."""
        pair = {"deployment": deployment, "stable": stable, "candidate": candidate}
        with self._snapshot() as (connection, last, _):
            same, total = connection.execute(AGREEMENT, {**pair, "cursor": cursor}).fetchone()
        return PairedPredictions(same=same, different=total - same, cursor=last)

    def present_tick(self) -> int:
        """See `Ledger.present_tick`."""
        with self._current_snapshot() as (_, _, tick):
            return tick

    def last_arrival(self) -> int:
        """See `Ledger.last_arrival`."""
        with self._snapshot() as (_, last, _):
            return last

    def conflicts(self) -> Conflicts:
        """Return the number of records that conflicted with stored ones.

        Raises:
            StoreError: The rows cannot be read.
        """
        query = "SELECT kind, COUNT(*) FROM conflict GROUP BY kind"
        with self._snapshot() as (connection, _, _):
            found = dict(connection.execute(query).fetchall())
        return Conflicts(
            predictions=found.get("prediction", 0),
            labels=found.get("label", 0),
            events=found.get("event", 0),
        )

    @override
    def close(self) -> None:
        """Close the file. Further calls raise `StoreError`."""
        with self._lock:
            self._connection.close()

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
        else:
            raise StoreError(
                f"{self._path}: the file has ledger schema version {version}, but this version of"
                f" Sluice uses {VERSION}; use another file, or the version of Sluice that wrote it",
                code="UnsupportedSchemaVersion",
            )

    @override
    def _take_predictions(self, predictions: Iterable[Prediction]) -> BatchResult:
        return self._insert(predictions)

    def _insert(self, records: Iterable[Record], *, answered_only: bool = False) -> BatchResult:
        """Read and validate the records before taking the lock, as their source may be slow."""
        fit, refusals = validate_records(records)
        result = self._write_batch(partial(insert_each, records=fit), answered_only=answered_only)
        return add_refusals(result, refusals)

    def _write_batch(
        self, add: Callable[[BatchInsert], None], *, answered_only: bool = False
    ) -> BatchResult:
        with self._transaction("write", "IMMEDIATE") as connection:
            self._load_targets(connection)
            tick = to_tick(self._clock())
            return insert_batch(connection, add, tick, self._parsers, answered_only=answered_only)

    @override
    def _load_targets(self, connection: sqlite3.Connection) -> None:
        for number, *who, classes, are_texts in connection.execute(TARGETS, (self._last_target,)):
            deployment, revision = who
            target = Target(
                deployment=deployment,
                revision=revision,
                classes=tuple(json.loads(classes)),
                are_texts=bool(are_texts),
            )
            self._parsers[deployment, revision] = parser_for(target)
            self._last_target = max(self._last_target, number)

    def _find_classifiers(self, deployment: str, *revisions: str) -> tuple[str, ...]:
        """Return the revisions that are known to predict classes."""
        parsers = ((one, self._parsers.get((deployment, one))) for one in revisions)
        return tuple(one for one, parser in parsers if parser and parser.classes)

    def _is_wrong(self, deployment: str, revision: str, prediction: str, label: str | None) -> bool:
        """Implement the SQL function `is_wrong`. An unlabelled prediction is not wrong."""
        parser = self._parsers.get((deployment, revision))
        return label is not None and not is_right(prediction, label, parser)

    @contextlib.contextmanager
    def _snapshot(self) -> Generator[tuple[sqlite3.Connection, int, int]]:
        """Yield a snapshot connection, the last sequence number and the current tick."""
        with self._transaction("read", "DEFERRED") as connection:
            last, tick = connection.execute(PRESENT).fetchone()
            self._load_targets(connection)
            yield connection, int(last), int(tick)

    @contextlib.contextmanager
    def _current_snapshot(self) -> Generator[tuple[sqlite3.Connection, int, int]]:
        """Advance the tick, then yield a snapshot, so that predictions mature without writes."""
        now = to_tick(self._clock())
        with self._snapshot() as (_, _, tick):
            is_behind = tick < now
        if is_behind:
            with self._transaction("update the ledger's clock", "IMMEDIATE") as connection:
                connection.execute("UPDATE present SET tick = MAX(tick, ?)", (now,))
        with self._snapshot() as seen:
            yield seen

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
                f"{self._path}: cannot {verb}: {broken}; restore the file from a backup, or move"
                " it and its -wal and -shm files elsewhere to start an empty ledger",
                code="DatabaseCorrupt",
            )
        return StoreError(
            f"{self._path}: cannot {verb}: {_explain(broken, self._path)}; existing records are"
            " intact",
            code="DatabaseFailed",
        )


def _count_users(
    connection: sqlite3.Connection, due: MaturityQuery, values: Mapping[str, object]
) -> int:
    return 0 if due.users_since is None else int(connection.execute(USERS, values).fetchone()[0])


def _connect(path: Path) -> sqlite3.Connection:
    """Connect in WAL mode, so readers never wait, and with full sync, so commits are durable."""
    connection = sqlite3.connect(
        path, timeout=BUSY_SECONDS, isolation_level=None, check_same_thread=False
    )
    try:
        _use_write_ahead_log(connection)
        connection.execute("PRAGMA synchronous = FULL")
    except sqlite3.Error:
        connection.close()
        raise
    return connection


def _use_write_ahead_log(connection: sqlite3.Connection) -> None:
    """Enable WAL mode with retries, as SQLite does not wait for others opening a new file."""
    deadline = time.monotonic() + BUSY_SECONDS
    while True:
        try:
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
