"""Queues a commit's predictions for the archive, and selects the sample for the database."""

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from hashlib import sha256
from itertools import compress, permutations
from operator import not_
from typing import Any, Final

from pydantic_core import to_json

from sluice_ledger.aggregate.commit_rows import ExistingRows, RowKey, UnmatchedLabel
from sluice_ledger.archive import outcomes
from sluice_ledger.archive.outcomes import Selection
from sluice_ledger.archive.policy import ArchivePolicy
from sluice_ledger.batch import (
    ALL_ROWS,
    BatchResult,
    Columns,
    PredictionColumns,
    RecordBatch,
    sha256_digest,
    split_subject,
    to_columns,
)
from sluice_ledger.label_health import count_arrivals
from sluice_ledger.monitoring import NO_DEPLOYMENT, DocumentKey, DocumentKind
from sluice_ledger.namespaces import qualify
from sluice_ledger.own_documents import PUT_DOCUMENT
from sluice_ledger.records import SHARED, Prediction
from sluice_ledger.sampling import PROBE_RATE, select_sample
from sluice_ledger.scopes import UNASSIGNED, covers, strip_namespace
from sluice_ledger.snapshot import Execute
from sluice_ledger.subject_index import SubjectIndex

_FIELDS: Final = tuple(one for one in Prediction.__slots__ if one not in {"deployment", "revision"})
_HAS_SKIPPED: Final = """
SELECT EXISTS (SELECT 1 FROM archive_file WHERE sampled < row_count)
    OR EXISTS (SELECT 1 FROM archive_block WHERE sampled < row_count AND body IS NOT NULL)
"""
_HAS_SKIPPED_OWN: Final = _HAS_SKIPPED.replace("WHERE", "WHERE deployment = :deployment AND")
_ADD_BLOCK: Final = """
INSERT INTO archive_block
    (digest, namespace, deployment, revision, arrived, row_count, sampled, served, body)
VALUES (:digest, :namespace, :deployment, :revision, :now, :count, :sampled, :served, :body)
ON CONFLICT DO NOTHING RETURNING sequence
"""

_RECEIPT = re.compile(r"([0-9a-f]{32})\.([0-9a-f]{32})")

_KIND: Final = "shared-ids"
"""An empty document of a deployment, named by the other one. The API does not expose it."""
_PAIRS: Final = "SELECT deployment, name FROM document WHERE kind = :kind"


class Intake:
    """The archive's part of one commit. Without a policy, it changes nothing."""

    def __init__(self, index: SubjectIndex, policy: ArchivePolicy | None, now: float) -> None:
        self._index, self._policy, self._now = index, policy, now
        self._selections: list[Selection] = []
        self._unmatched = Counter[UnmatchedLabel]()
        """The changes to `Aggregator.unmatched` by predictions outside the sample."""

    def select(self, batches: Sequence[RecordBatch]) -> Sequence[RecordBatch]:
        """Return the batches for the database, after those of any released labels and events."""
        for batch in batches:
            self._write_receipt(batch)
        if (policy := self._policy) is None:
            return batches
        index = self._index
        for batch in batches:
            self._erase_listed(batch)
        selections = [self._select_predictions(one, policy) for one in batches]
        released, predicted = [], defaultdict[str, set[str]](set)
        for batch in (one.batch for one in selections):
            own = defaultdict[str, set[str]](set)
            for one in batch.predictions:
                own[one.deployment].add(one.request_id)
                predicted[one.deployment].add(one.request_id)
            if index.may_hold_outcomes:
                released += outcomes.release_outcomes(index, batch.namespace, own)
        if any(one.labels or one.events for one in batches) and self._has_sampled(policy):
            selections = [
                outcomes.select_outcomes(index, one, predicted, self._is_sampled, self._now)
                for one in selections
            ]
        self._selections = selections
        return [*released, *(one.batch for one in selections)]

    def complete(self, existing: ExistingRows, batches: Sequence[RecordBatch]) -> None:
        """Add the deployments that sampling may hide, given the batches with their keys."""
        if self._policy is None:
            return
        record_sharing(self._index.execute, existing, batches, self._now)
        if existing.labels or any(one.labels for one in batches):
            existing.hidden_users = find_hidden_users(self._index.execute, self._is_sampled)

    def count_labels(
        self,
        batches: Sequence[RecordBatch],
        results: Sequence[BatchResult],
        unmatched: Mapping[UnmatchedLabel, int],
    ) -> None:
        """Call `count_arrivals`. A held label counts when it arrives, not when it is released."""
        arrived = list(zip(batches, results, strict=True))
        if selections := self._selections:
            arrived = arrived[-len(selections) :] + [
                (replace(one.batch, labels=one.held), BatchResult(new=len(one.held)))
                for one in selections
            ]
        self._unmatched.update(unmatched)
        is_sampled = cache(self._covers_sampled)
        count_arrivals(self._index.execute, arrived, self._unmatched, self._now, is_sampled)

    def report(self, results: tuple[BatchResult, ...]) -> tuple[BatchResult, ...]:
        """Return the outcomes of the submitted batches, given those of the selected ones."""
        if not self._selections:
            return results
        return tuple(map(Selection.report, self._selections, results[-len(self._selections) :]))

    def _write_receipt(self, batch: RecordBatch) -> None:
        if batch.labels and (found := _RECEIPT.fullmatch(batch.receipt)):
            owner, name = qualify(batch.namespace, NO_DEPLOYMENT), f"{found[1]}-receipt"
            key = DocumentKey(kind=DocumentKind.LABEL_IMPORT, deployment=owner, name=name)
            values = {"body": f"{found[2]} {len(batch.labels)}", "now": self._now}
            self._index.execute(PUT_DOCUMENT, key.to_dict() | values)

    def _covers_sampled(self, scope: str) -> bool:
        if self._policy is None:
            return False
        if scope in {UNASSIGNED, SHARED}:
            return self._has_sampled(self._policy)
        return self._is_sampled(strip_namespace(scope))

    def _has_sampled(self, policy: ArchivePolicy) -> bool:
        lowest = min((policy.sample_rate, *policy.sample_rates.values()))
        return lowest < 1 or bool(self._index.execute(_HAS_SKIPPED, {})[0][0])

    def _is_sampled(self, deployment: str) -> bool:
        """Return whether the database may lack some of a deployment's predictions."""
        assert self._policy
        return self._policy.get_rate(deployment) < 1 or bool(
            self._index.execute(_HAS_SKIPPED_OWN, {"deployment": deployment})[0][0]
        )

    def _erase_listed(self, batch: RecordBatch) -> None:
        """Erase the requests of subjects on the erasure list."""
        index = self._index
        if not (listed := index.find_listed({one.subject for one in batch.subjects})):
            return
        links = [one for one in batch.subjects if one.subject in listed]
        keys = index.resolver.resolve_requests(batch.namespace, {one.request_id for one in links})
        index.erase_rows({RowKey(keys[one.request_id], one.row) for one in links})

    def _drop_erased(self, namespace: str, rows: PredictionColumns) -> PredictionColumns:
        resolver, requests = self._index.resolver, rows.columns["request_id"]
        spellings = outcomes.spell_requests(
            namespace if namespace and resolver.is_shared() else "", set(requests)
        )
        if not (erased := self._index.find_erased(spellings)):
            return rows
        keys = resolver.resolve_requests(namespace, {spellings[one] for one in erased})
        return rows.take(
            place
            for place, (request, row) in enumerate(zip(requests, rows.columns["row"], strict=True))
            if {ALL_ROWS, row}.isdisjoint(erased.get(keys.get(request, ""), ()))
        )

    def _select_predictions(self, batch: RecordBatch, policy: ArchivePolicy) -> Selection:
        if not batch.predictions:
            return Selection(batch, BatchResult())
        rows = PredictionColumns(to_columns(batch.predictions))
        if self._index.has_tombstones:
            rows = self._drop_erased(batch.namespace, rows)
        fates, chosen = Counter(erased=len(batch.predictions) - len(rows)), [False] * len(rows)
        for places, own in _split_revisions(rows):
            requests, users = own["request_id"], own["subject"]
            rate = policy.get_rate(own["deployment"][0])
            keys = (
                [a or b for a, b in zip(users, requests, strict=True)] if any(users) else requests
            )
            mask = select_sample(keys, rate)
            is_new = self._add_block(batch.namespace, own, mask, rate)
            fates["new" if is_new else "known"] += mask.count(False)
            for place in compress(places, mask):
                chosen[place] = True
            # Otherwise, every probe is in the sample.
            if is_new and (batch.subjects or rate < PROBE_RATE):
                skipped = set(compress(requests, map(not_, mask)))
                self._unmatched.subtract(
                    UnmatchedLabel(batch.namespace, request, scope)
                    for request, scope in outcomes.add_probes(self._index, skipped, self._now)
                    if covers(scope, own["deployment"][0])
                )
        sample = replace(batch, predictions=tuple(rows.take(compress(range(len(rows)), chosen))))
        stored = {one.request_id for one in sample.records}
        subjects = tuple(one for one in batch.subjects if one.request_id in stored)
        rest = BatchResult(new=fates["new"], known=fates["known"], erased=fates["erased"])
        return Selection(replace(sample, subjects=subjects), rest)

    def _add_block(self, namespace: str, rows: Columns, mask: list[bool], rate: float) -> bool:
        """Queue the rows of one revision. Return False if the same rows were sent before."""
        columns = {name: rows.get(name) or [None] * len(mask) for name in _FIELDS}
        for name in ("subject", "row_subject"):
            if any(columns[name]):
                keyed = {one: self._key_subject(one) for one in set(columns[name]) if one}
                columns[name] = list(map(keyed.get, columns[name]))
        head = {"namespace": namespace} | {one: rows[one][0] for one in ("deployment", "revision")}
        identity = _encode([head, columns["request_id"], columns["row"], columns["prediction"]])
        columns["sampled"] = list(bytes(mask))
        # A column of equal values is stored as that value.
        body = {
            name: one[0] if one.count(one[0]) == len(one) else one for name, one in columns.items()
        }
        values = {
            **head,
            "digest": sha256(identity).digest()[:16],
            "now": self._now,
            "count": len(mask),
            "sampled": mask.count(True),
            "served": columns["mirrored"].count(False),
            "body": _encode({**head, **body, "sample_rate": rate}),
        }
        return bool(self._index.execute(_ADD_BLOCK, values))

    def _key_subject(self, text: str) -> str:
        digest = self._index.keys.digest
        return " ".join(digest(sha256_digest(one)).hex() for one in split_subject(text))


def _split_revisions(rows: PredictionColumns) -> Iterator[tuple[Sequence[int], Columns]]:
    """Yield the positions and columns of each revision's rows."""
    owners = rows.columns["deployment"], rows.columns["revision"]
    if rows and all(one.count(one[0]) == len(one) for one in owners):
        yield range(len(rows)), rows.columns
        return
    groups = defaultdict[tuple[str, ...], list[int]](list)
    for place, owner in enumerate(zip(*owners, strict=True)):
        groups[owner].append(place)
    for places in groups.values():
        yield places, rows.take(places).columns


def _encode(value: Any) -> bytes:
    """Validation also accepts NumPy's numbers, and any mapping of segments."""
    return to_json(value, fallback=lambda one: dict(one) if hasattr(one, "keys") else float(one))


def record_sharing(
    execute: Execute, existing: ExistingRows, batches: Sequence[RecordBatch], now: float
) -> None:
    """Record the deployments that have a stored or new prediction of the same row.

    The database cannot show that a deployment has predicted a row outside its sample. Once two
    deployments have predicted the same row, any row of one may therefore be a row of the other.
    """
    users = defaultdict[tuple[str, int], set[str]](set)
    for key, answers in existing.answers.items():
        users[key].update(one.deployment for one in answers.values())
    for one in (one for batch in batches for one in batch.predictions):
        users[one.request_id, one.row].add(one.deployment)
    pairs = {pair for own in users.values() if len(own) > 1 for pair in permutations(own, 2)}
    for deployment, other in sorted(pairs):
        values = {"kind": _KIND, "deployment": deployment, "name": other}
        execute(PUT_DOCUMENT, {**values, "body": "", "now": now})


def find_hidden_users(execute: Execute, is_sampled: Callable[[str], bool]) -> dict[str, set[str]]:
    """Return `ExistingRows.hidden_users`."""
    found: dict[str, set[str]] = {}
    for deployment, other in execute(_PAIRS, {"kind": _KIND}):
        if is_sampled(strip_namespace(other)):
            found.setdefault(deployment, set()).add(other)
    return found
