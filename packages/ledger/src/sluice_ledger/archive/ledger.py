"""Extends a database ledger's queries, erasures and maintenance to its archive."""
# ruff: noqa: PLC0415 - only a ledger that reads or writes the files needs Arrow

import time
from abc import abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from typing_extensions import override

from sluice_ledger.archive.folder import Folder, name_day
from sluice_ledger.archive.outcomes import HOLD_SECONDS, release_outcomes, spell_requests
from sluice_ledger.archive.policy import ArchivePolicy
from sluice_ledger.archive_status import ArchiveStatus, find_scope, read_status
from sluice_ledger.base import DatabaseLedger
from sluice_ledger.erasure import ErasureList, ErasureReport, list_spellings
from sluice_ledger.errors import RefusedError, StoreError
from sluice_ledger.monitoring import ReviewRow
from sluice_ledger.prediction_log import RequestParts
from sluice_ledger.queries import ArchiveQuery, Query, RequestQuery, Result
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.sql_monitoring import DAY_SECONDS, SqlMonitoring
from sluice_ledger.subject_index import HAS_ARCHIVE
from sluice_ledger.subject_keys import load_keys
from sluice_ledger.validation import validate_records

if TYPE_CHECKING:
    from sluice_ledger.archive.archiver import Archiver
    from sluice_ledger.archive.catalog import Catalog

RETRY_DAYS: Final = 7
"""How long the digest of a block is kept, so that the same batch is not archived twice."""
WAIT_SECONDS: Final = 240.0
"""How long a command waits for the archive. The client's timeout for an erasure is longer."""
_LOCK_PAUSE_SECONDS: Final = 0.1
_EXPIRE: Final = """
DELETE FROM {table} WHERE arrived < :before AND {condition} AND sequence < 10000 + (
    SELECT MIN(sequence) FROM {table}
) RETURNING sequence
"""
_ABANDON: Final = (
    "DELETE FROM archive_key WHERE file IN (SELECT sequence FROM archive_file WHERE name < :day)",
    "DELETE FROM archive_file WHERE name < :day",
    "DELETE FROM archive_block WHERE arrived < :before",
)
"""Expires the index of an archive whose location is no longer set."""
_NO_LOCATION: Final = (
    "the ledger has archived predictions, but no longer has the archive's location; set it again"
)
_UNFINISHED: Final = "the ledger is still rewriting the archive's files; run the command again"
_KEEP_ALL: Final = ArchivePolicy(location="(unknown)")


class ArchivingLedger(SqlMonitoring, DatabaseLedger):
    """A ledger that may have an archive. Each method may raise `StoreError`."""

    @abstractmethod
    def read_archive_policy(self) -> ArchivePolicy | None:
        """Return the settings of the archive, if there is one."""

    @abstractmethod
    def _lock_archive(self) -> AbstractContextManager[bool]:
        """Try to become the only writer of the archive's files, until the block or process ends."""

    def read_archive(self) -> ArchiveStatus:
        """Return the status of all deployments together."""
        with self._begin_read() as execute:
            return self._add_policy(read_status(execute, self._clock()), "")

    def has_archive_problem(self) -> bool:
        """Return whether any process has failed since the last thorough maintenance."""
        with self._begin_read() as execute:
            return bool(execute("SELECT 1 FROM archive_problem", {}))

    def maintain_archive(
        self, *, is_thorough: bool = False, should_stop: Callable[[], bool] = bool
    ) -> bool:
        """Write the files that are due. Return False if another process is at work.

        With `is_thorough`, also list the files, and apply erasures and the retention period.
        """
        if is_thorough:
            self._expire_rows()
        # A new database may be about to be restored, and does not know the retention period yet.
        if not ((policy := self.read_archive_policy()) and self._has_archived()):
            return True
        return self._work(self._build_archiver(policy), should_stop, is_thorough=is_thorough)

    def flush_archive(self) -> None:
        """Maintain the archive thoroughly, and write all waiting predictions to it."""
        if policy := self.read_archive_policy():
            self._finish(self._build_archiver(policy))

    def stop_archive(self, remove_policy: Callable[[], None]) -> ArchiveStatus:
        """Write all predictions, delete the index, and return the last status. The files stay."""
        policy = self.read_archive_policy()
        assert policy
        self.flush_archive()
        with self._begin_subjects():  # writers read the policy under this lock
            remove_policy()
        self._finish(self._build_archiver(policy))
        with self._begin_write() as execute:
            status = read_status(execute, self._clock())
            for table in ("file", "key", "erasure", "problem", "block"):
                execute(f"DELETE FROM archive_{table}", {})  # noqa: S608 - constants
        return replace(status, location=policy.location)

    @override
    def query(self, query: Query[Result]) -> Result:
        found: Any = super().query(query)
        if isinstance(query, ArchiveQuery):
            found = self._add_policy(found, query.deployment)
        elif isinstance(query, RequestQuery) and (policy := self.read_archive_policy()):
            found = self._add_archived(found, query, policy)
        result: Result = found
        return result

    @override
    def append_reviews(self, rows: Iterable[ReviewRow]) -> int:
        """Queue only rows of the sample. Others could neither be judged nor found by an erasure."""
        if (policy := self._read_intake_policy()) is None:
            return super().append_reviews(rows)
        fit, refusals = validate_records(rows)
        if missing := {one.request_id for one in fit if policy.get_rate(one.deployment) < 1}:
            keys = spell_requests(self._namespace, missing)
            with self._begin_subjects() as index:
                missing -= {keys[one] for one in index.find_stored(keys)}
        new = super().append_reviews(one for one in fit if one.request_id not in missing)
        if refusals:
            raise RefusedError(self._name, refusals)
        return new

    @override
    def append_inputs(self, block: InputBlock) -> int:
        """Also give the rows those labels that were held, because they arrived first."""
        new = super().append_inputs(block)
        if new and self._read_intake_policy():
            recorded = {block.deployment: {one[0] for one in block.requests}}
            with self._begin_subjects() as index:
                held = release_outcomes(index, self._namespace, recorded)
            if held:
                self.append(held)
        return new

    @override
    def erase_subjects(self, subjects: Sequence[str], *, dry_run: bool = False) -> ErasureReport:
        report = super().erase_subjects(subjects, dry_run=dry_run)
        return self._erase_archived(report, subjects, dry_run=dry_run)

    @override
    def apply_erasures(self, erasures: ErasureList) -> ErasureReport:
        return self._erase_archived(super().apply_erasures(erasures), (), dry_run=False)

    def _read_intake_policy(self) -> ArchivePolicy | None:
        """Return the policy for writers, which keep everything while the settings are invalid."""
        try:
            return self.read_archive_policy()
        except StoreError:
            return _KEEP_ALL

    def _erase_archived(
        self, report: ErasureReport, subjects: Sequence[str], *, dry_run: bool
    ) -> ErasureReport:
        if (policy := self.read_archive_policy()) is None:
            return replace(report, problem=_NO_LOCATION) if self._has_archived() else report
        from sluice_ledger.archive.search import count_subjects

        with self._begin_read() as execute:
            keys = load_keys(execute, self._secrets, may_write=False)
        digests = [
            {digest.hex() for one in list_spellings(subject) for digest in keys.list_digests(one)}
            for subject in subjects
        ]
        counts, found, problem = Counter[str](), set[str](), ""
        try:
            if dry_run:
                catalog, wanted = self._open_catalog(policy), set[str]().union(*digests)
                counts["archived_predictions"], found = count_subjects(catalog, wanted)
            else:
                archiver = self._build_archiver(policy)
                counts, found = archiver.erased, archiver.found
                self._finish(archiver)
        except StoreError as error:
            problem = str(error)
        positions = {*report.found, *(place for place, own in enumerate(digests) if own & found)}
        total = dict(Counter(report.counts) + counts)
        return replace(report, counts=total, found=tuple(sorted(positions)), problem=problem)

    def _add_archived(
        self, found: RequestParts, query: RequestQuery, policy: ArchivePolicy
    ) -> RequestParts:
        from sluice_ledger.archive.search import find_request

        key = self._find_key(query.deployment)
        with self._begin_read() as execute:
            scope = find_scope(execute, key)
        archived = find_request(self._open_catalog(policy), scope, query.request)
        parts = {(one.mirrored, one.revision): one for one in chain(archived, found.parts)}
        return RequestParts(parts=tuple(parts[one] for one in sorted(parts)))

    def _add_policy(self, status: ArchiveStatus, deployment: str) -> ArchiveStatus:
        try:
            policy = self.read_archive_policy()
        except StoreError as error:
            return replace(status, problem=str(error))
        if policy is None:
            return replace(status, problem=_NO_LOCATION if status.waiting else "")
        return replace(status, location=policy.location, sample_rate=policy.get_rate(deployment))

    def _finish(self, archiver: "Archiver") -> None:
        end = time.monotonic() + WAIT_SECONDS
        while not self._work(archiver, lambda: time.monotonic() > end, is_forced=True):
            if time.monotonic() > end:
                raise StoreError(_UNFINISHED, code="ArchiveUnavailable")
            time.sleep(_LOCK_PAUSE_SECONDS)

    def _work(
        self,
        archiver: "Archiver",
        should_stop: Callable[[], bool],
        *,
        is_thorough: bool = True,
        is_forced: bool = False,
    ) -> bool:
        """Return whether the work is finished."""
        now = self._clock()
        steps = archiver.flush(now, is_forced=is_forced)
        if is_thorough:
            steps = chain(archiver.reconcile(self._find_expiry()), steps, archiver.erase(now))
        with self._lock_archive() as is_locked:
            try:
                if not is_locked or any(should_stop() for _ in steps):
                    return False
                failure = next(iter(archiver.damaged.values()), None)
            except StoreError as error:
                failure = error
            if failure or is_thorough:
                self._record_problem(failure)
        if failure:
            raise failure
        return True

    def _record_problem(self, failure: StoreError | None) -> None:
        with self._begin_write() as execute:
            execute("DELETE FROM archive_problem", {})
            if failure:
                execute("INSERT INTO archive_problem VALUES (:text)", {"text": str(failure)})

    def _expire_rows(self) -> None:
        now, expiry = self._clock(), self._find_expiry()
        for table, condition, before in (
            ("held_outcome", "true", now - HOLD_SECONDS),
            ("unsampled", "true", expiry - DAY_SECONDS),  # a folder stays for its whole last day
            ("archive_block", "body IS NULL", max(now - RETRY_DAYS * DAY_SECONDS, expiry)),
        ):
            statement, has_more = _EXPIRE.format(table=table, condition=condition), True
            while has_more:
                with self._begin_write() as execute:
                    has_more = bool(execute(statement, {"before": before}))
                time.sleep(_LOCK_PAUSE_SECONDS * has_more)
        if self.read_archive_policy() is None:
            with self._begin_write() as execute:
                for statement in _ABANDON:
                    execute(statement, {"day": name_day(expiry), "before": expiry})

    def _find_expiry(self) -> float:
        period = self.read_retention()
        return max(self._clock() - period.total_seconds(), 0.0) if period else 0.0

    def _has_archived(self) -> bool:
        with self._begin_read() as execute:
            return bool(execute(f"SELECT {HAS_ARCHIVE}", {})[0][0])

    def _open_catalog(self, policy: ArchivePolicy) -> "Catalog":
        from sluice_ledger.archive.catalog import Catalog

        return Catalog(
            folder=Folder(policy.location),
            begin_read=self._begin_read,
            begin_write=self._begin_write,
            fragments=self._FRAGMENTS,
        )

    def _build_archiver(self, policy: ArchivePolicy) -> "Archiver":
        from sluice_ledger.archive.archiver import Archiver

        return Archiver(self._open_catalog(policy), self._begin_subjects)
