"""Reads an installation's audit log, and the live deployments that the log may lack."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Final

from sluice_base.text import Text
from sluice_kube.errors import RefusedError, SluiceError
from sluice_kube.resources import (
    MODEL_APPROVAL,
    MODEL_DEPLOYMENT,
    Kind,
    Object,
    name_of,
    namespace_of,
    status_of,
)
from sluice_ledger.audit import AuditEntry, AuditKind, AuditQuery, list_entries
from sluice_ledger.audit.sql import merge_masked_copies
from sluice_ledger.audit.trainers import ORIGIN_KINDS, list_trainers
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_operator.local_mode.home import NAMESPACE

from sluice.errors import NotFoundError
from sluice.services.audit_log.access import open_audit_log
from sluice.services.audit_log.events import deliver_pending
from sluice.services.audit_trail.history import DeploymentHistory, order
from sluice.services.audit_trail.results import AuditGap, RecordedTraining
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target
from sluice.services.messages.notices import warn
from sluice.services.rollouts.snapshot import is_log_only
from sluice.services.rollouts.status import open_rollouts

Key = tuple[str, str]
_OF_DEPLOYMENT: Final = (
    *(AuditKind.DEPLOYMENT, AuditKind.TRAFFIC, AuditKind.CLEARANCE, AuditKind.APPROVAL),
    *(AuditKind.OVERRIDE, AuditKind.ACTION, AuditKind.VERDICT, AuditKind.TOKEN),
    *(AuditKind.FEATURES, AuditKind.BACKTEST),
)
DECISION_PENDING: Final = "DecisionPending"
_SINGLE_ORIGINS: Final = 20
"""The number of models whose origins are read one by one, before one query reads all."""
_NO_LEDGER: Final = frozenset({"LedgerNotFound", "ComponentNotInstalled"})


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditSource:
    """Where a question is answered from."""

    target: Target
    url: str | None = None
    """A ledger to read instead of the target's. Live deployments are then not compared."""
    workspace: Path = DEFAULT_WORKSPACE
    """The local workspace, whose training events are added to the log first."""
    namespace: str = ""
    """Confines the answers to one namespace, even if the token may read others."""


@dataclass(kw_only=True)
class AuditTrail:
    """An open log. Each part is read once, when it is first needed."""

    source: AuditSource
    ledger: Ledger | None
    """None if the installation has deployments but no ledger."""
    name: str = ""
    """The only deployment of interest, if there is one."""
    live: Mapping[Key, Object] = field(default_factory=dict)
    decisions: Sequence[Object] = ()
    """The ModelApprovals that exist now."""
    _origins: dict[str, RecordedTraining | None] = field(default_factory=dict)
    _changed: set[int] = field(default_factory=set)

    def read(self, query: AuditQuery, *, everywhere: bool = False) -> list[AuditEntry]:
        """Return the entries of the installation's namespace, or of all that the token may read."""
        if self.ledger is None:
            return []
        try:
            view = self.ledger.in_namespace("") if everywhere else self.ledger
            entries = list(list_entries(view, query))
        except LedgerError as error:
            if not (everywhere and error.code == "NamespaceForbidden"):
                raise
            return self.read(query)
        self._changed.update(one.sequence for one in entries if one.is_changed)
        return entries

    def describe_changes(self) -> str:
        """Return a warning if any entry that was read does not match its hash."""
        if not self._changed:
            return ""
        more = f" and {len(self._changed) - 1:,} more were" if len(self._changed) > 1 else " was"
        return f"Entry {min(self._changed)}{more} changed in the log, so this answer may be false"

    @cached_property
    def histories(self) -> Mapping[Key, DeploymentHistory]:
        """The history of each deployment that the log has or that exists now, sorted by name."""
        grouped = defaultdict[Key, list[AuditEntry]](list, {key: [] for key in self.live})
        entries = self.read(AuditQuery(deployment=self.name))  # an older ledger lacks a kind
        for entry in merge_masked_copies(entries):
            if entry.kind in _OF_DEPLOYMENT:
                # Before 0.4, local mode recorded backtests without their namespace.
                is_local = entry.kind == AuditKind.BACKTEST and not entry.namespace
                namespace = NAMESPACE if is_local else entry.namespace
                grouped[namespace, entry.deployment].append(entry)
        if self.name and not grouped:
            raise NotFoundError(
                f"the audit log has no deployment {self.name}",
                hint=Text("see {}", self.source.target.name_command("audit", "inventory")),
                code="DeploymentNotFound",
                params={"deployment": self.name},
            )
        return {
            key: DeploymentHistory(key, grouped[key], self.find_origin) for key in sorted(grouped)
        }

    @cached_property
    def registrations(self) -> Sequence[AuditEntry]:
        """The namespace's registrations, oldest first."""
        return sorted(self.read(AuditQuery(kinds=(AuditKind.REGISTRATION,))), key=order)

    def find_origin(self, digest: str, uri: str) -> tuple[str, RecordedTraining | None]:
        """Return a model's digest and training. A URI counts if only one digest had it."""
        if not digest:
            digest = self._digests_by_uri.get(uri, "")
        if digest and digest not in self._origins:
            is_single = len(self._origins) < _SINGLE_ORIGINS
            found = self._read_origins(digest) if is_single else self._all_origins
            self._origins[digest] = _build_training(found.get(digest, ()))
        return digest, self._origins.get(digest)

    @cached_property
    def _digests_by_uri(self) -> Mapping[str, str]:
        found: dict[str, str] = {}
        for one in self.registrations:
            if isinstance(uri := one.data.get("uri"), str):
                found[uri] = one.digest if found.get(uri, one.digest) == one.digest else ""
        return found

    @cached_property
    def _all_origins(self) -> Mapping[str, Sequence[AuditEntry]]:
        return self._read_origins("")

    def _read_origins(self, digest: str) -> Mapping[str, Sequence[AuditEntry]]:
        found = defaultdict[str, list[AuditEntry]](list)
        query = AuditQuery(digest=digest, kinds=ORIGIN_KINDS)
        for entry in self.read(query, everywhere=not self.source.namespace):
            found[entry.digest].append(entry)
        return found

    def list_gaps(self, since: datetime | None, until: datetime | None) -> list[AuditGap]:
        """Return the gaps that overlap a period."""
        gaps = [*self._list_recorded_gaps(), *self._list_restores(), *self._list_unrecorded()]
        gaps += self._list_pending_decisions()
        if changes := self.describe_changes():
            gaps.append(AuditGap(reason="EntryChanged", message=changes))
        return [
            one
            for one in gaps
            if not (since and one.until and one.until < since)
            and not (until and one.since and one.since > until)
        ]

    def _list_recorded_gaps(self) -> Iterator[AuditGap]:
        for entry in self.read(AuditQuery(kinds=(AuditKind.GAP,))):
            if not self.name or entry.deployment in {"", self.name}:
                yield AuditGap(
                    reason=entry.data.get("reason", "Redacted"),
                    message=entry.data.get("message", f"Entry {entry.sequence} was redacted"),
                    namespace=entry.namespace,
                    deployment=entry.deployment,
                    since=_parse_time(entry.data.get("since")),
                    until=entry.time,
                )
        for history in self.histories.values():
            traffic = history.select(AuditKind.TRAFFIC)
            ends = {one.sequence: then.time for one, then in pairwise(traffic)}
            for entry in (one for one in history.entries if one.is_redacted):
                yield AuditGap(
                    reason="Redacted",
                    message=f"Entry {entry.sequence} of kind {entry.kind} was redacted",
                    namespace=entry.namespace,
                    deployment=entry.deployment,
                    since=entry.time,
                    until=ends.get(entry.sequence),
                )

    def _list_restores(self) -> Iterator[AuditGap]:
        for entry in self.read(AuditQuery(kinds=(AuditKind.RESTORE,)), everywhere=True):
            yield AuditGap(
                reason="LedgerRestored",
                message="The ledger was restored from a backup, and lost the entries since then",
                since=_parse_time(entry.data.get("started")),
                until=entry.time,
            )

    def _list_unrecorded(self) -> Iterator[AuditGap]:
        """Yield a gap for each live deployment whose present traffic is not in the log."""
        for key, body in self.live.items():
            traffic = self.histories[key].select(AuditKind.TRAFFIC)
            epoch = (status_of(body).get("traffic") or {}).get("epoch", 0)
            last = traffic[-1].data if traffic else {}
            is_same = last.get("uid") == body["metadata"]["uid"]
            if not (epoch or has_stable(body)) or (is_same and last["epoch"] >= epoch):
                continue
            reason = "LogBehind" if traffic else "NotInLog"
            message = "The log does not have the current traffic yet; check the operator's log"
            if self.ledger is None:
                message = "The installation has no ledger, and so no audit log"
            elif is_log_only(body) and self.histories[key].entries:
                reason = "LogOnly"
                message = "Sluice does not route its traffic, so the log cannot show what served"
            elif not traffic:
                message = (
                    "The deployment is not in the log; it appears once the operator records it"
                )
            created = _parse_time(body["metadata"].get("creationTimestamp"))
            yield AuditGap(
                reason=reason,
                message=message,
                namespace=key[0],
                deployment=key[1],
                since=traffic[-1].time if traffic else created,
            )

    def _list_pending_decisions(self) -> Iterator[AuditGap]:
        """Yield a gap for each decision that the operator has not recorded."""
        recorded = {one.id for history in self.histories.values() for one in history.entries}
        for body in self.decisions:
            spec, metadata = body.get("spec") or {}, body["metadata"]
            history = self.histories.get((namespace_of(body), spec.get("target", "")))
            if history and history.entries and metadata.get("uid") not in recorded:
                yield AuditGap(
                    reason=DECISION_PENDING,
                    message=f"The decision {spec.get('decision')} by {spec.get('by')} is not in the"
                    " log yet; it appears once the operator records it",
                    namespace=history.namespace,
                    deployment=history.name,
                    since=_parse_time(metadata.get("creationTimestamp")),
                )


def has_stable(body: Object) -> bool:
    """Return whether a live deployment has a stable revision."""
    return bool(status_of(body).get("stable"))


@contextmanager
def open_trail(source: AuditSource, name: str | None = None) -> Iterator[AuditTrail]:
    """Open the log, for all deployments or one.

    Raises:
        LedgerError: There is neither a ledger nor a deployment, or the ledger cannot be read.
        ClusterError: The cluster's ledger cannot be reached.
    """
    live: dict[Key, Object] = {}
    decisions: Sequence[Object] = ()
    if not source.url:
        deliver_pending(source.target, source.workspace)
        live = _list_live(source.target, name)  # before the log, which can then only be newer
        with suppress(RefusedError):  # a user without the role, or a cluster without the CRD
            decisions = _list_objects(source.target, MODEL_APPROVAL) if live else ()
    with ExitStack() as resources:
        ledger = None
        try:
            ledger = resources.enter_context(open_audit_log(source.target, source.url))
        except (LedgerError, SluiceError) as error:
            if not (live and error.code in _NO_LEDGER):
                raise
        if ledger and source.namespace:
            ledger = ledger.in_namespace(source.namespace)
        trail = AuditTrail(
            source=source, ledger=ledger, name=name or "", live=live, decisions=decisions
        )
        yield trail
    if changes := trail.describe_changes():
        warn(Text("{}; run {}", changes, source.target.name_command("audit", "verify")))


def _list_objects(target: Target, kind: Kind) -> Sequence[Object]:
    rollouts = open_rollouts(target)
    return rollouts.cluster.list(kind, rollouts.namespace)


def _list_live(target: Target, name: str | None) -> dict[Key, Object]:
    try:
        bodies = _list_objects(target, MODEL_DEPLOYMENT)
    except SluiceError as error:
        if not error.code.endswith(("Forbidden", "NotInstalled")):
            raise
        warn(Text("cannot check whether the audit log has every deployment: {}", error))
        return {}
    return {
        (namespace_of(one), name_of(one)): one for one in bodies if name in {None, name_of(one)}
    }


def _build_training(entries: Sequence[AuditEntry]) -> RecordedTraining | None:
    """Combine the reports about one digest. The first one with details has precedence."""
    known = [one for one in entries if isinstance(one.data.get("data"), dict)]
    if not known:
        return None
    first = min(known, key=lambda one: ("stage" in one.data, one.kind != AuditKind.TRAINING))
    return RecordedTraining(
        trainers=list_trainers(known),
        time=first.time,
        run=next((str(one.data["run"]) for one in known if one.data.get("run")), ""),
        data=first.data["data"],
        code=str(first.data.get("code", "")),
        commit=str(first.data.get("commit", "")),
        parameters=str(first.data.get("parameters", "")),
        metrics=first.data.get("metrics", {}),
        imported=bool(first.data.get("imported")),
        writer=first.writer,
        entry=first.sequence,
    )


def _parse_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None
