"""`ErasureStore` in the SQL that SQLite and PostgreSQL have in common."""
# ruff: noqa: S608 - all statements are built from constants

from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import fields, replace
from functools import partial
from itertools import islice
from typing import Any, ClassVar, TypeVar

from sluice_ledger.aggregate.commit_rows import RowKey
from sluice_ledger.batch import ErasureResult
from sluice_ledger.erasure import (
    KEYED_BYTES,
    ErasureList,
    ErasureReport,
    list_spellings,
    name_key,
)
from sluice_ledger.errors import StoreError
from sluice_ledger.mentions import Mentions, is_distinctive, mask_listed
from sluice_ledger.snapshot import Execute
from sluice_ledger.subject_index import ALL_SERVED, Change, SubjectIndex, Traces
from sluice_ledger.subject_keys import add_key, build_missing_key_error, load_keys

_LIST = "SELECT fingerprint, subject FROM erased_subject"
_ADD = """
INSERT INTO erased_subject SELECT decode(value, 'hex'), :fingerprint FROM {elements} WHERE true
ON CONFLICT DO NOTHING
"""
_ADD_ENTITY_KEYS = """
INSERT INTO subject_entity SELECT value FROM {elements} WHERE true ON CONFLICT DO NOTHING
"""
_ERASED_AT_ONCE = 20
"""The subjects of one transaction, which blocks other writers."""
_SERVED_AT_ONCE = 2000
_UNKEYED = f"SELECT DISTINCT subject FROM {{}} WHERE length(subject) > {KEYED_BYTES}"
_REMOVE = "DELETE FROM erased_subject WHERE subject {digests} RETURNING subject"
_VISITS = "DELETE FROM visit WHERE subject {digests} RETURNING subject"
Item = TypeVar("Item")


class _DryRunError(Exception):
    """Rolls back the transaction of a dry run."""


class SqlErasure(ABC):
    """An `ErasureStore`, given transactions."""

    _LINKS_UNKEYED: ClassVar[bool]
    """Whether the versions with unkeyed digests linked them to requests."""
    _LINKS: ClassVar[Collection[str]]
    """The tables of `SubjectDialect.links`."""
    _FRAGMENTS: ClassVar[Mapping[str, str]]
    _name: str
    _secrets: Sequence[str] = ()

    def erase(self, subject: str) -> ErasureResult:
        """Erase one subject. See `ErasureStore.erase_subjects`."""
        report = self.erase_subjects([subject])
        if report.problem:
            raise StoreError(report.problem, code="ArchiveUnavailable")
        counts = report.counts
        return ErasureResult(**{one.name: counts.get(one.name, 0) for one in fields(ErasureResult)})

    def erase_subjects(self, subjects: Sequence[str], *, dry_run: bool = False) -> ErasureReport:
        """See `ErasureStore.erase_subjects`."""
        total = ErasureReport()
        for start in range(0, len(subjects) or 1, _ERASED_AT_ONCE):
            with suppress(_DryRunError), self._begin_subjects() as index:
                part = self._erase_named(index, subjects[start : start + _ERASED_AT_ONCE])
                if dry_run:
                    raise _DryRunError
            total = ErasureReport(
                counts=dict(Counter(total.counts) + Counter(part.counts)),
                found=(*total.found, *(start + one for one in part.found)),
                listed=(*total.listed, *(start + one for one in part.listed)),
                lost_keys=part.lost_keys,
                unlinked=total.unlinked + part.unlinked,
            )
        if dry_run:
            return total
        with self._begin_subjects() as index:
            index.key_tombstones()
        named = [one for one in subjects if is_distinctive(one)]
        masked = self._erase_traces(Mentions(named).mask if named else None)
        return replace(total, counts=dict(Counter(total.counts) + masked))

    def read_erasures(self) -> ErasureList:
        """See `ErasureStore.read_erasures`."""
        with self._begin_read() as execute:
            return read_list(execute, self._secrets)

    def apply_erasures(self, erasures: ErasureList) -> ErasureReport:
        """See `ErasureStore.apply_erasures`."""
        with self._begin_read() as execute:
            own = frozenset(digest for _, digest in execute(_LIST, {}))
        new = ErasureList({key: digests - own for key, digests in erasures.digests.items()})
        with self._begin_subjects() as index:
            index.run(_ADD_ENTITY_KEYS, erasures.entity_keys)
            for key in new.digests if new else ():
                add_key(index.execute, key, is_stored=True)
        counts = Counter(subjects=len(new))
        for key, digests in new.digests.items():
            for part in _split(digests, _ERASED_AT_ONCE):
                with self._begin_subjects() as index:
                    _add_to_list(index, ErasureList({key: part}))
                    counts += _erase_stored(index, set(part))[0]
        if erasures:  # not only the new subjects, because an earlier call may have ended here
            counts += self._erase_unkeyed(erasures)
            counts += self._erase_traces(partial(mask_listed, erasures.__contains__))
        return ErasureReport(counts=dict(+counts))

    def allow_subjects(self, subjects: Sequence[str]) -> ErasureReport:
        """See `ErasureStore.allow_subjects`."""
        with self._begin_subjects() as index:
            stored = [_list_stored(index, one) for one in subjects]
            gone = {digest for (digest,) in index.run(_REMOVE, set().union(*stored))}
        return ErasureReport(listed=_find_positions(stored, gone))

    def _erase_traces(self, mask: Change | None) -> Counter[str]:
        traces = Traces(self._begin_read, self._begin_subjects, self._FRAGMENTS)
        traces.replace_labels()
        traces.drop_skew_examples()
        return Counter(masked_texts=traces.mask_inputs(mask) if mask else 0)

    def _erase_unkeyed(self, erasures: ErasureList) -> Counter[str]:
        """Delete the records with unkeyed digests. Finding them needs a scan, but no lock."""
        with self._begin_read() as execute:
            tables = (*self._LINKS, "visit")
            stored = {one for table in tables for (one,) in execute(_UNKEYED.format(table), {})}
            served = execute(ALL_SERVED, {})
        counts = Counter[str]()
        for part in _split(filter(erasures.has_digest, stored), _ERASED_AT_ONCE):
            with self._begin_subjects() as index:
                counts += _erase_stored(index, set(part))[0]
        for rows in _split(_match_served(served, erasures.has_digest)[0], _SERVED_AT_ONCE):
            with self._begin_subjects() as index:
                counts["served_rows"] += len(index.delete("served_row", rows))
        return counts

    def _erase_named(self, index: SubjectIndex, subjects: Sequence[str]) -> ErasureReport:
        stored = [_list_stored(index, one) for one in subjects]
        listed = index.find_listed({one for subject in subjects for one in list_spellings(subject)})
        positions = _find_positions(stored, listed)
        new = (one for place, one in enumerate(subjects) if place not in positions)
        _add_to_list(index, ErasureList.of(new, index.keys.available[0]))
        counts, found = _erase_stored(index, set().union(*stored))
        unlinked = () if self._LINKS_UNKEYED else [one for one in found if len(one) > KEYED_BYTES]
        entities = {digest[:KEYED_BYTES]: digest for digest, _ in map(list_spellings, subjects)}
        served, matched = _match_served(index.list_served(entities), entities.__contains__)
        counts["served_rows"] += len(index.delete("served_row", served))
        return ErasureReport(
            counts=dict(+counts),
            found=_find_positions(stored, found | {entities[one] for one in matched}),
            listed=positions,
            lost_keys=index.keys.lost,
            unlinked=len(_find_positions(stored, unlinked)),
        )

    @abstractmethod
    def _begin_read(self) -> AbstractContextManager[Execute]:
        """Open a transaction that reads from one snapshot."""

    @abstractmethod
    def _begin_subjects(self) -> AbstractContextManager[SubjectIndex]:
        """Open a transaction that holds the writer lock."""


def read_list(execute: Execute, secrets: Sequence[str]) -> ErasureList:
    """Return the erasure list, with statements that have no values.

    Raises:
        LedgerError: The key of some entries is neither stored nor among the secrets.
    """
    keys, digests = load_keys(execute, secrets, may_write=False), defaultdict(set)
    for fingerprint, digest in execute(_LIST, {}):
        digests[fingerprint].add(digest)
    if lost := sorted(digests.keys() & keys.required):
        raise build_missing_key_error("the erasure list", lost[0])
    return ErasureList(
        {key: frozenset(digests[name_key(key)]) for key in keys.available},
        frozenset(name for (name,) in execute("SELECT name FROM subject_entity", {})),
    )


def _list_stored(index: SubjectIndex, subject: str) -> set[bytes]:
    """Return every digest under which any version may have stored a subject."""
    spellings = list_spellings(subject)
    return {*spellings, *(digest for one in spellings for digest in index.keys.list_digests(one))}


def _find_positions(stored: Sequence[set[bytes]], digests: Collection[bytes]) -> tuple[int, ...]:
    return tuple(place for place, own in enumerate(stored) if not own.isdisjoint(digests))


def _add_to_list(index: SubjectIndex, erasures: ErasureList) -> None:
    for key, digests in erasures.digests.items():
        index.run(_ADD, digests, fingerprint=name_key(key))


def _split(items: Iterable[Item], size: int) -> Iterator[frozenset[Item]]:
    rest = iter(items)
    while part := frozenset(islice(rest, size)):
        yield part


def _erase_stored(index: SubjectIndex, digests: set[bytes]) -> tuple[Counter[str], set[bytes]]:
    """Delete the records of stored digests. Return their number, and the digests that had any."""
    links = [
        link
        for table, row in index.DIALECT.links.items()
        for link in index.run(
            f"SELECT subject, request_id, {row} FROM {table} WHERE subject {{digests}}", digests
        )
    ]
    index.erase_archived(one.hex() for one in digests if len(one) == KEYED_BYTES)
    visits = index.run(_VISITS, digests)
    counts = index.erase_rows({RowKey(request, row) for _, request, row in links})
    counts["visits"] = len(visits)
    # The key of a view only deletes the inputs, as it does the served features.
    named = index.inputs.find_subjects(digests)
    counts["recorded_inputs"] += index.inputs.erase(one[1:] for one in named)
    return counts, {one[0] for one in (*links, *visits, *named)}


def _match_served(
    served: Iterable[Sequence[Any]], is_erased: Callable[[bytes], bool]
) -> tuple[set[RowKey], set[bytes]]:
    """Return the rows of served features that have an erased entity, and those entities."""
    rows, matched = set(), set()
    for request, row, names in served:
        if own := set(filter(is_erased, map(bytes.fromhex, names.split()))):
            rows.add(RowKey(request, row))
            matched |= own
    return rows, matched
