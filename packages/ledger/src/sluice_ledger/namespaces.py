"""Keeps the records of different namespaces apart.

Deployment names, request IDs and event IDs are unique only within a namespace. The first namespace
that uses one stores it unchanged. Any other namespace stores it *qualified*, with the namespace as
a prefix. The aggregator and the queries see only these keys, so they cannot mix two namespaces.

A client without a namespace uses the unqualified keys. Records and clients that predate namespaces
therefore keep working, and no stored row or cursor changes.

`deployment_owner` assigns each deployment key to a namespace, permanently. A request ID belongs to
the owner of the deployment that predicted it, so a prediction needs no further row. `claim` records
every other use of an ID: by a label, an event, a review or served row, or with a qualified key.
"""

import copy
import json
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from datetime import date, timedelta
from typing import Any, ClassVar, Self, TypeVar

from sluice_ledger.batch import BatchResult, RecordBatch, add_refusals, sha256_digest
from sluice_ledger.errors import Refusal
from sluice_ledger.monitoring import ReviewRow, SummaryRecord
from sluice_ledger.recorded_inputs import InputBlock
from sluice_ledger.records import KpiEvent, Label, Target
from sluice_ledger.served_rows import ServedRow
from sluice_ledger.snapshot import Execute, Rows
from sluice_ledger.validation import check_namespace

SEPARATOR = "\N{SYMBOL FOR UNIT SEPARATOR}"
_REQUEST, _EVENT = "request", "event"

OWNER = "SELECT namespace FROM deployment_owner WHERE deployment = :deployment"
_NAMESPACES = "SELECT name FROM namespace"
_ADD_NAMESPACE = "INSERT INTO namespace VALUES (:namespace)"
_OWNERS = """
SELECT deployment, namespace FROM {asked} CROSS JOIN deployment_owner WHERE deployment = asked.value
"""
_ADD_OWNERS = "INSERT INTO deployment_owner SELECT value, :namespace FROM {asked}"
_HOLDERS = """
SELECT DISTINCT request_id, namespace FROM {asked} CROSS JOIN {table} CROSS JOIN deployment_owner
WHERE request_id = asked.value AND deployment_owner.deployment = {table}.deployment
"""
_CLAIMS = """
SELECT digest, namespace, qualified FROM {asked} CROSS JOIN claim WHERE digest = asked.value
"""
_FOREIGN_CLAIMS = """
SELECT digest FROM claim WHERE digest IN ({}) AND namespace <> :namespace AND NOT qualified
"""
_ADD_CLAIMS = """
INSERT INTO claim SELECT :day, value, :namespace, :qualified FROM {asked} WHERE true
ON CONFLICT (digest, namespace) DO UPDATE SET day = excluded.day WHERE claim.day < excluded.day
"""

OfDeployment = TypeVar("OfDeployment", Target, SummaryRecord)
Record = TypeVar("Record")
Keys = Mapping[str, str]
"""The qualified key of each name or ID that has one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyDialect:
    """The SQL that differs by database."""

    asked: str
    """A table `asked`, with the elements of the JSON array `:keys` in its column `value`."""
    request_tables: tuple[str, ...]
    """The tables whose rows have both a request ID and a deployment."""

    def run(self, execute: Execute, statement: str, keys: Iterable[str], **values: Any) -> Rows:
        """Run a statement for some keys, unless there are none."""
        if not (listed := sorted(keys)):
            return ()
        text = statement.format(asked=self.asked, table=values.pop("table", ""))
        return execute(text, {"keys": json.dumps(listed, ensure_ascii=False), **values})

    def load_owners(self, execute: Execute, namespace: str, names: Collection[str]) -> Keys:
        """Return the namespace that owns each name, and each name's qualified key, if any."""
        keys = {*names, *(qualify(namespace, one) for one in names)}
        return {key: owner for key, owner in self.run(execute, _OWNERS, keys)}  # noqa: C416 - rows


@dataclass(frozen=True, slots=True)
class ResolvedBatch:
    """A batch with the keys under which it is stored."""

    batch: RecordBatch
    refusals: Sequence[Refusal] = ()
    """The records that were left out, because their request ID is ambiguous."""

    def report(self, result: BatchResult) -> BatchResult:
        """Return the outcome with the IDs and indexes that the client sent."""
        namespace, ids = self.batch.namespace, ("request_id", "kept", "refused")
        result = replace(
            result,
            contradictions=tuple(unqualify(namespace, one, *ids) for one in result.contradictions),
            refused=tuple(unqualify(namespace, one, "reason") for one in result.refused),
        )
        return add_refusals(result, self.refusals)


class KeyResolver:
    """Assigns keys in one transaction, which must hold the writer lock."""

    def __init__(
        self,
        execute: Execute,
        dialect: KeyDialect,
        day: date,
        load_predicted: Callable[[Collection[str]], Rows] = lambda _: (),
    ) -> None:
        """Take `load_predicted` to find the namespaces of requests outside `request_tables`."""
        self._execute, self._dialect, self._day = execute, dialect, day
        self._load_predicted = load_predicted
        self._namespaces: set[str] | None = None
        self._predicted: dict[str, str] = {}
        """The namespace of each unqualified request ID that this transaction will store."""

    def resolve_deployments(self, namespace: str, names: Collection[str]) -> Keys:
        """Return the keys of deployments, and make the namespace their owner."""
        if namespace not in self._load_namespaces():
            self._execute(_ADD_NAMESPACE, {"namespace": namespace})
            self._load_namespaces().add(namespace)
        owners = self._dialect.load_owners(self._execute, namespace, names)
        keys = _find_taken(namespace, names, owners)
        new = {keys.get(one, one) for one in names} - owners.keys()
        self._dialect.run(self._execute, _ADD_OWNERS, new, namespace=namespace)
        return keys

    def resolve_batches(self, batches: Sequence[RecordBatch]) -> list[ResolvedBatch]:
        """Return the batches of one commit with their keys."""
        places = defaultdict(list)
        for place, batch in enumerate(batches):
            places[batch.namespace].append(place)
        resolved: dict[int, ResolvedBatch] = {}
        # Batches without a namespace come last, so that they see this commit's claims.
        for namespace in sorted(places, key=lambda one: not one):
            own = [batches[place] for place in places[namespace]]
            found = self._qualify(namespace, own) if namespace else self._refuse_ambiguous(own)
            resolved.update(zip(places[namespace], found, strict=True))
        return [resolved[place] for place in range(len(batches))]

    def resolve_reviews(self, namespace: str, rows: Sequence[ReviewRow]) -> list[ReviewRow]:
        """Return review rows with their keys."""
        deployments = self.resolve_deployments(namespace, {one.deployment for one in rows})
        ids = {one.request_id for one in rows}
        requests = self._resolve_ids(namespace, _REQUEST, ids, claimed=ids)
        # A labelled review row never expires, and must remain reachable for corrections.
        self._claim(namespace, _REQUEST, requests, qualified=True, day=date.max)
        return list(_rename(rows, deployment=deployments, request_id=requests))

    def resolve_served(self, namespace: str, rows: Sequence[ServedRow]) -> list[ServedRow]:
        """Return the rows of served features with their keys."""
        deployments = self.resolve_deployments(namespace, {one.deployment for one in rows})
        ids = {one.request_id for one in rows}
        requests = self._resolve_ids(namespace, _REQUEST, ids, claimed=ids)
        return list(_rename(rows, deployment=deployments, request_id=requests))

    def resolve_inputs(self, namespace: str, block: InputBlock, seconds: float) -> InputBlock:
        """Return a block with the keys of its requests, which labels can reach for this long."""
        ids = {request for request, _, _ in block.requests}
        keys = self._resolve_ids(namespace, _REQUEST, ids, claimed=set())
        until = self._day + min(timedelta(seconds=seconds), date.max - self._day)
        self._claim(namespace, _REQUEST, keys, qualified=True, day=until)
        requests = [(keys.get(request, request), at, rows) for request, at, rows in block.requests]
        return replace(block, requests=requests)

    def resolve_requests(self, namespace: str, ids: set[str]) -> dict[str, str]:
        """Return the key of every request ID, and claim it."""
        keys: Keys = {}
        if namespace and ids:
            self.resolve_deployments(namespace, ())
            keys = self._resolve_ids(namespace, _REQUEST, ids, claimed=ids)
        return {one: keys.get(one, one) for one in ids}

    def keep_holders(self, requests: Collection[str]) -> None:
        """Claim requests before their erasure, so that it does not apply to other namespaces."""
        for request, namespace in self._load_holders(requests):
            self._claim(namespace, _REQUEST, [request], qualified=False, day=self._day)

    def _qualify(self, namespace: str, batches: Sequence[RecordBatch]) -> list[ResolvedBatch]:
        predictions = [one for batch in batches for one in batch.predictions]
        deployments = self.resolve_deployments(namespace, {one.deployment for one in predictions})
        predicted = {one.request_id for one in predictions}
        followed = {one.request_id for batch in batches for one in _list_outcomes(batch)}
        requests = self._resolve_ids(namespace, _REQUEST, predicted | followed, claimed=followed)
        self._predicted |= dict.fromkeys(predicted - requests.keys(), namespace)
        event_ids = {one.event_id for batch in batches for one in batch.events}
        events = self._resolve_ids(namespace, _EVENT, event_ids, claimed=event_ids)
        return [
            ResolvedBatch(
                replace(
                    one,
                    predictions=_rename(
                        one.predictions, deployment=deployments, request_id=requests
                    ),
                    labels=_rename(one.labels, request_id=requests),
                    events=_rename(one.events, request_id=requests, event_id=events),
                    subjects=_rename(one.subjects, request_id=requests),
                )
            )
            for one in batches
        ]

    def _refuse_ambiguous(self, batches: Sequence[RecordBatch]) -> list[ResolvedBatch]:
        """Leave out the labels and events whose request ID is in use in several namespaces."""
        ids = {one.request_id for batch in batches for one in _list_outcomes(batch)}
        claims = self._load_claims(_REQUEST, ids) if ids and self.is_shared() else ()
        ambiguous = {one for one, _, is_qualified in claims if is_qualified}
        return [_leave_out(one, ambiguous) if ambiguous else ResolvedBatch(one) for one in batches]

    def _resolve_ids(self, namespace: str, kind: str, ids: set[str], claimed: set[str]) -> Keys:
        """Return the keys of IDs. Claim the qualified ones, and those in `claimed`."""
        taken = self._find_taken_ids(namespace, kind, ids) if self.is_shared() else set()
        self._claim(namespace, kind, taken, qualified=True, day=self._day)
        self._claim(namespace, kind, claimed - taken, qualified=False, day=self._day)
        return {one: qualify(namespace, one) for one in taken}

    def _find_taken_ids(self, namespace: str, kind: str, ids: set[str]) -> set[str]:
        """Return the IDs that the namespace has qualified before, or that only others hold."""
        claims = self._load_claims(kind, ids)
        holders = [(one, holder) for one, holder, is_qualified in claims if not is_qualified]
        if kind == _REQUEST:
            holders += self._load_holders(ids)
            holders += [(one, self._predicted[one]) for one in ids & self._predicted.keys()]
        own = {one for one, holder in holders if holder == namespace}
        qualified = {one for one, by, is_qualified in claims if is_qualified and by == namespace}
        return qualified | ({one for one, _ in holders} - own)

    def _load_holders(self, requests: Collection[str]) -> list[tuple[str, str]]:
        rows = list(self._load_predicted(requests))
        for table in self._dialect.request_tables:
            rows += self._dialect.run(self._execute, _HOLDERS, requests, table=table)
        return [(request, namespace) for request, namespace in rows]

    def _load_claims(self, kind: str, ids: Iterable[str]) -> list[tuple[str, str, bool]]:
        named = {_digest(kind, one): one for one in ids}
        rows = self._dialect.run(self._execute, _CLAIMS, named)
        return [(named[digest], holder, bool(qualified)) for digest, holder, qualified in rows]

    def _claim(
        self, namespace: str, kind: str, ids: Iterable[str], *, qualified: bool, day: date
    ) -> None:
        values = {"namespace": namespace, "qualified": qualified, "day": day.isoformat()}
        self._dialect.run(self._execute, _ADD_CLAIMS, (_digest(kind, one) for one in ids), **values)

    def is_shared(self) -> bool:
        """Return whether several namespaces use the ledger, so that keys may be qualified."""
        return len(self._load_namespaces()) > 1

    def _load_namespaces(self) -> set[str]:
        if self._namespaces is None:
            self._namespaces = {name for (name,) in self._execute(_NAMESPACES, {})}
        return self._namespaces


class NamespacedStore(ABC):
    """The part of a database ledger that translates its namespace's names to keys."""

    _KEY_DIALECT: ClassVar[KeyDialect]
    _namespace: str = ""

    def in_namespace(self, namespace: str) -> Self:
        """See `Ledger.in_namespace`."""
        check_namespace(namespace)
        view = copy.copy(self)
        view._namespace = namespace  # noqa: SLF001 - a copy of this object
        return view

    def _find_keys(self, deployments: Collection[str], *, may_claim: bool = True) -> Keys:
        """Return the keys of deployments.

        Reads claim names too. The operator and the monitor thereby keep the records of their
        deployments, even if only model servers without a namespace write them.
        """
        if not (self._namespace and deployments):
            return {}
        with self._begin_read() as execute:
            owners = self._KEY_DIALECT.load_owners(execute, self._namespace, deployments)
        keys = _find_taken(self._namespace, deployments, owners)
        if not may_claim or all(keys.get(one, one) in owners for one in deployments):
            return keys
        with self._begin_resolving() as resolver:
            return resolver.resolve_deployments(self._namespace, deployments)

    def _find_key(self, deployment: str, *, may_claim: bool = True) -> str:
        return self._find_keys([deployment], may_claim=may_claim).get(deployment, deployment)

    def _with_keys(self, records: Sequence[OfDeployment]) -> list[OfDeployment]:
        keys = self._find_keys({one.deployment for one in records})
        return list(_rename(records, deployment=keys))

    @abstractmethod
    def _begin_read(self) -> AbstractContextManager[Execute]:
        """Open a transaction that reads from one snapshot."""

    @abstractmethod
    def _begin_resolving(self) -> AbstractContextManager[KeyResolver]:
        """Open a transaction that holds the writer lock."""


def qualify(namespace: str, name: str) -> str:
    """Return the key of a name or ID that another namespace used first."""
    return f"{namespace}{SEPARATOR}{name}"


def unqualify(namespace: str, record: Record, *names: str) -> Record:
    """Return a dataclass instance without the namespace's prefix in the given fields."""
    if not namespace:
        return record
    prefix = qualify(namespace, "")
    changes = {name: getattr(record, name).replace(prefix, "") for name in names}
    return replace(record, **changes)  # type: ignore[type-var]  # no bound covers all dataclasses


def _find_taken(namespace: str, names: Iterable[str], owners: Keys) -> Keys:
    return {
        one: qualify(namespace, one) for one in names if owners.get(one, namespace) != namespace
    }


def _rename(records: Sequence[Any], **keys: Keys) -> tuple[Any, ...]:
    """Replace the values of the given fields with their keys."""

    def rename(one: Any) -> Any:
        changes = {name: key for name in keys if (key := keys[name].get(getattr(one, name)))}
        return replace(one, **changes) if changes else one

    return tuple(map(rename, records) if any(keys.values()) else records)


def _list_outcomes(batch: RecordBatch) -> tuple[Label | KpiEvent, ...]:
    return (*batch.labels, *batch.events)


def _leave_out(batch: RecordBatch, ambiguous: set[str]) -> ResolvedBatch:
    refusals = [
        Refusal(
            index=index,
            reason=f"request_id {one.request_id!r} is in use in several namespaces; specify the"
            " namespace with -n, or add ?namespace=NAME to the URL",
            code="AmbiguousRequestId",
            field="request_id",
        )
        for index, one in enumerate(_list_outcomes(batch))
        if one.request_id in ambiguous
    ]
    if not refusals:
        return ResolvedBatch(batch)
    rest = replace(
        batch,
        labels=tuple(one for one in batch.labels if one.request_id not in ambiguous),
        events=tuple(one for one in batch.events if one.request_id not in ambiguous),
        subjects=tuple(one for one in batch.subjects if one.request_id not in ambiguous),
    )
    return ResolvedBatch(rest, refusals)


def find_foreign_requests(execute: Execute, deployment: str, keys: Collection[str]) -> set[str]:
    """Return the stored request IDs that belong to another namespace than the deployment's."""
    owners = execute(OWNER, {"deployment": deployment})
    if not (owners and keys):
        return set()
    ((namespace,),) = owners
    named = {_digest(_REQUEST, one): one for one in keys}
    digests = {f"digest{place}": one for place, one in enumerate(named)}
    statement = _FOREIGN_CLAIMS.format(", ".join(f":{name}" for name in digests))
    claimed = {named[one] for (one,) in execute(statement, {**digests, "namespace": namespace})}
    prefix = qualify(namespace, "")
    return claimed | {one for one in keys if SEPARATOR in one and not one.startswith(prefix)}


def _digest(kind: str, identifier: str) -> str:
    """Return 128 bits that identify an ID, so that a claim does not reveal an erased request."""
    return sha256_digest(f"{kind} {identifier}")[:16].hex()
