"""The history of one deployment, computed from its entries without I/O."""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Any

from sluice_core.api.approval import ApprovalRole
from sluice_core.api.status import StableState
from sluice_core.governance.approvals import TWO_PEOPLE, identify_person
from sluice_core.governance.assessment import POLICY_UNREADABLE
from sluice_ledger.audit import AuditEntry, AuditKind

from sluice.services.audit_trail.results import (
    AuditedDeployment,
    AuditedModel,
    RecordedDecision,
    RecordedTraining,
)
from sluice.services.audit_trail.times import Period

Plain = Mapping[str, Any]
FindOrigin = Callable[[str, str], tuple[str, RecordedTraining | None]]
"""Returns the digest and the training of a model, given its digest, if any, and its URI."""
COUNTED = "counted"
_NOT_LOADED = {"role": "", "weight": 0, "mirror": 0}


def order(entry: AuditEntry) -> tuple[datetime, int]:
    """Return the sort key of an entry. A late delivery can arrive after newer events."""
    return entry.time, entry.sequence


class DeploymentHistory:
    """Everything that the log has about one name in one namespace, across deletions."""

    def __init__(
        self, key: tuple[str, str], entries: Iterable[AuditEntry], find_origin: FindOrigin
    ) -> None:
        self.namespace, self.name = key
        self.entries = sorted(entries, key=order)
        self._find_origin = find_origin
        self._by_kind: dict[str, list[AuditEntry]] = {}
        for entry in self.entries:
            self._by_kind.setdefault(entry.kind, []).append(entry)
        self._revisions = {one["revision"]: one for one in self._list_revisions()}

    def select(self, kind: AuditKind, until: datetime | None = None) -> Sequence[AuditEntry]:
        """Return the entries of a kind up to a time, oldest first."""
        found = self._by_kind.get(kind, [])
        return found[: bisect_right(found, until, key=lambda one: one.time)] if until else found

    def find_spec(self, time: datetime | None = None) -> Plain:
        """Return the data of the spec at a time. Before the first entry, it is the first spec."""
        specs = [one for one in self.select(AuditKind.DEPLOYMENT) if "spec" in one.data]
        earlier = [one for one in specs if time is None or one.time <= time] or specs[:1]
        return earlier[-1].data if earlier else {}

    def find_revision(self, name: str) -> Plain | None:
        """Return the model, URI and digest of a revision."""
        return self._revisions.get(name)

    def find_model(self, digest: str) -> Plain | None:
        """Return the latest revision with a digest, or a stand-in if it was only assessed."""
        for one in reversed(self._revisions.values()):
            if self._find_origin(one["digest"], one["uri"])[0] == digest:
                return one
        if any(one.digest == digest for one in self.entries):
            specs = (one.data.get("spec", {}) for one in self.select(AuditKind.DEPLOYMENT))
            uris = {one["model"].get("digest"): one["model"]["uri"] for one in specs if one}
            return {"revision": "", "model": "", "uri": uris.get(digest, ""), "digest": digest}
        return None

    @property
    def revisions(self) -> Iterable[Plain]:
        """Each revision that the deployment has loaded."""
        return self._revisions.values()

    def list_periods(self, period: Period) -> Iterator[AuditedDeployment]:
        """Yield the deployment for each traffic split within a period, as of its first moment."""
        changes = list(self._list_changes())
        for entry, following in zip(changes, [*changes[1:], None], strict=False):
            until = following.time if following else None
            is_within = entry.time <= period.until and (until is None or until > period.since)
            if is_within and (revisions := _list_shares(entry)):
                described = self.describe(max(entry.time, period.since), revisions)
                yield replace(described, since=entry.time, until=until, entry=entry.sequence)

    def describe_revision(self, revision: Plain, time: datetime) -> AuditedDeployment:
        """Return the deployment with only one revision, in the role that it had at a time."""
        found = next(self.list_periods(Period(time, time)), None)
        for model in found.models if found else ():
            if found and model.revision == revision["revision"]:
                return replace(found, models=(model,))
        return self.describe(time, [{**revision, **_NOT_LOADED}])

    def describe_last_use(self, revision: Plain, now: datetime) -> AuditedDeployment:
        """Like `describe_revision`, but a retired revision is described as of its last moment."""
        present = self.describe_revision(revision, now)
        ends = [
            following.time
            for entry, following in pairwise(self._list_changes())
            if any(one["revision"] == revision["revision"] for one in _list_shares(entry))
        ]
        if present.since or not ends:
            return present
        last = self.describe(ends[-1] - timedelta.resolution, [{**revision, **_NOT_LOADED}])
        (model,) = last.models
        later = [one for one in present.models[0].decisions if one.time >= ends[-1]]
        model = replace(model, decisions=(*model.decisions, *later))
        return replace(last, until=ends[-1], models=(model,))

    def describe(self, time: datetime, revisions: Iterable[Plain]) -> AuditedDeployment:
        """Return the owner, class and the given revisions at a time, without a period."""
        spec, clearances = self.find_spec(time), self.select(AuditKind.CLEARANCE, time)
        clearance = clearances[-1].data if clearances else {}
        return AuditedDeployment(
            namespace=self.namespace,
            name=self.name,
            owner=spec.get("owner", ""),
            purpose=spec.get("purpose", ""),
            risk_class=clearance.get("riskClass") or spec.get("riskClass", ""),
            policy=clearance.get("policy", ""),
            since=None,
            until=None,
            models=tuple(self._describe_model(one, time) for one in revisions),
            entry=None,
        )

    def _list_revisions(self) -> Iterator[Plain]:
        for entry in self.entries:
            if entry.kind == AuditKind.TRAFFIC:
                yield from entry.data.get("revisions", ())
            elif entry.kind == AuditKind.VERDICT and "revision" in entry.data:
                yield entry.data

    def _list_changes(self) -> Iterator[AuditEntry]:
        """Yield the entries at which the traffic changed. A deletion ends all traffic."""
        last: object = ()
        for entry in self.entries:
            is_deletion = entry.kind == AuditKind.DEPLOYMENT and entry.data.get("deleted")
            if (entry.kind == AuditKind.TRAFFIC or is_deletion) and _list_shares(entry) != last:
                last = _list_shares(entry)
                yield entry

    def _describe_model(self, revision: Plain, time: datetime) -> AuditedModel:
        digest, training = self._find_origin(revision["digest"], revision["uri"])
        trainers = {identify_person(one) for one in training.trainers} if training else set()
        decisions = tuple(self._list_decisions(digest, time, trainers))
        counted = (one for one in decisions if (one.decision, one.state) == ("Approve", COUNTED))
        return AuditedModel(
            revision=revision["revision"],
            model=revision["model"],
            uri=revision["uri"],
            digest=digest,
            pinned=bool(revision["digest"]),
            role=revision.get("role", ""),
            weight=revision.get("weight", 0),
            mirror=revision.get("mirror", 0),
            approvers=tuple(dict.fromkeys(one.by for one in counted)),
            decisions=decisions,
            requirements=self._find_requirements(digest, time, revision.get("role", "")),
            training=training,
        )

    def _list_decisions(
        self, digest: str, time: datetime, trainers: set[str]
    ) -> Iterator[RecordedDecision]:
        kinds = AuditKind.APPROVAL, AuditKind.OVERRIDE
        entries = [one for kind in kinds for one in self.select(kind, time) if one.digest == digest]
        entries.sort(key=order)
        found = (_find_parts(one.data, digest) for one in self.select(AuditKind.CLEARANCE, time))
        assessed = [one for one in found if one is not None] if entries else []
        counts, parts = list(map(_list_counted, assessed)), assessed[-1] if assessed else ()
        ever = {name: one for counted in counts for name, one in counted.items()}
        for place, entry in enumerate(entries):
            name = entry.data.get("name", "")
            stamp = ever.get(name, {}).get("expires") or entry.data.get("expires")
            expires = datetime.fromisoformat(stamp) if stamp else None
            is_surplus = any(_is_surplus(entry, part) for part in parts)
            states = (
                ("", entry.data.get("decision") not in {"Approve", "Override"}),
                ("revoked", any(_ends(later, entry) for later in entries[place + 1 :])),
                ("expired", expires is not None and expires <= time),
                (COUNTED, bool(counts) and name in counts[-1]),
                ("signed off", (is_surplus or not parts) and self._is_sign_off(entry)),
                ("not needed", is_surplus),
                ("no longer counted", name in ever),
            )
            yield RecordedDecision(
                by=entry.actor,
                role=entry.data.get("role", ""),
                decision=entry.data.get("decision", "Redacted"),
                reason=entry.data.get("reason", ""),
                time=entry.time,
                expires=expires,
                state=next((state for state, holds in states if holds), "not counted"),
                by_trainer=identify_person(entry.actor) in trainers,
                entry=entry.sequence,
            )

    def _is_sign_off(self, decision: AuditEntry) -> bool:
        """Return whether a tester made the decision while the strategy had a preview step."""
        if decision.data.get("role") != ApprovalRole.TESTER:
            return False
        strategy = self.find_spec(decision.time).get("spec", {}).get("strategy", {})
        return any("preview" in step for step in strategy.get("steps", ()))

    def is_governed(self, entry: AuditEntry) -> bool:
        """Return whether the last assessment before an entry was made under a policy."""
        earlier = [one for one in self.select(AuditKind.CLEARANCE) if one.sequence < entry.sequence]
        return bool(earlier) and (earlier[-1].is_redacted or _has_policy(earlier[-1].data))

    def _find_requirements(self, digest: str, time: datetime, role: str) -> tuple[Plain, ...]:
        assessed = [one for one in self.select(AuditKind.CLEARANCE, time) if one.digest == digest]
        promotions = [
            one
            for one in self.select(AuditKind.VERDICT, time)
            if one.digest == digest and one.data.get("outcome") == "Promoted"
        ]
        if promotions and role != "candidate" and self.is_governed(last := promotions[-1]):
            assessed = [one for one in assessed if one.sequence < last.sequence] or assessed
        found = assessed[-1].data.get("requirements", ()) if assessed and digest else ()
        return tuple({"name": "", "met": False, "message": "", **one} for one in found)


def _list_shares(entry: AuditEntry) -> list[Plain]:
    return list(entry.data.get("revisions", ()))


def _has_policy(clearance: Plain) -> bool:
    return bool(clearance.get("policy") or clearance.get("requirements"))


def _find_parts(clearance: Plain, digest: str) -> Sequence[Plain] | None:
    """Return the assessments of a digest: none without a policy, None if it is about others."""
    if not _has_policy(clearance):
        return ()
    parts = clearance, clearance.get("stable") or {}
    return [one for one in parts if one.get("digest") == digest] or None


def _list_counted(parts: Iterable[Plain]) -> dict[str, Plain]:
    """Return the approvals and overrides in effect, by name."""
    found = (one for part in parts for one in (*part.get("approvers", ()), part.get("override")))
    return {one["name"]: one for one in found if one}


def _is_surplus(decision: AuditEntry, assessment: Plain) -> bool:
    """Return whether an approval fits the assessment, whose class needs no more in that role."""
    role, person = decision.data.get("role"), identify_person(decision.actor)
    if not role or decision.data.get("policyDigest") != assessment.get("policyDigest"):
        return False
    approvers = assessment.get("approvers", ())
    if any(identify_person(one["by"]) == person and one["role"] != role for one in approvers):
        return False
    if "requirements" not in assessment:  # that of the stable model
        return assessment.get("state") == StableState.APPROVED
    unmet = {one.get("name") for one in assessment["requirements"] if not one.get("met")}
    return unmet.isdisjoint({f"{role}Approval", TWO_PEOPLE, POLICY_UNREADABLE})


def _ends(later: AuditEntry, earlier: AuditEntry) -> bool:
    """Return whether a later decision voids an approval or override."""
    if earlier.kind == AuditKind.OVERRIDE:
        return later.data.get("decision") in {"Reject", "Revoke"}
    is_same_role = later.data.get("role") == earlier.data.get("role")
    return later.data.get("decision") == "Revoke" and is_same_role
