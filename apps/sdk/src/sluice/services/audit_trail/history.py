"""The history of one deployment, computed from its entries without I/O."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cached_property, partial
from itertools import accumulate, pairwise, takewhile
from operator import attrgetter
from typing import Any

from sluice_core.api.approval import TWO_PEOPLE, ApprovalRole
from sluice_core.api.status import StableState
from sluice_core.governance.approvals import identify_person
from sluice_core.governance.assessment import POLICY_UNREADABLE
from sluice_core.governance.settings import select_settings
from sluice_core.model_name import format_model
from sluice_core.types import ActionVerb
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
RESPONSE_SETTINGS = ("outputs", "fallback", "governance.featureSources")
_NOT_LOADED = {"role": "", "weight": 0, "mirror": 0}
_RELEASING = frozenset(ActionVerb) - {ActionVerb.PAUSE, ActionVerb.ABORT, ActionVerb.UNDO}
_Steps = defaultdict[str, list[tuple[datetime, str]]]
_TIME, _SEQUENCE = attrgetter("time"), attrgetter("sequence")


def order(entry: AuditEntry) -> tuple[datetime, int]:
    """Return the sort key of an entry. A late delivery can arrive after newer events."""
    return entry.time, entry.sequence


def name_digests(entries: Iterable[AuditEntry]) -> dict[str, str]:
    """Return the model that a spec has named with each digest."""
    specs = (one for one in entries if one.kind == AuditKind.DEPLOYMENT and one.data.get("spec"))
    return {
        one.digest: format_model(one.data["spec"]["model"]["uri"]) for one in specs if one.digest
    }


def find_last(entries: Sequence[AuditEntry], time: datetime) -> AuditEntry | None:
    """Return the last of some sorted entries up to a time."""
    count = bisect_right(entries, time, key=_TIME)
    return entries[count - 1] if count else None


class DeploymentHistory:
    """Everything that the log has about one name in one namespace, across deletions.

    An answer can have a row for each entry, so lookups use indexes instead of scanning.
    """

    def __init__(
        self, key: tuple[str, str], entries: Iterable[AuditEntry], find_origin: FindOrigin
    ) -> None:
        self.namespace, self.name = key
        self.entries = sorted(entries, key=order)
        self._find_origin = find_origin
        self._selections = defaultdict[tuple[str, str | None], list[AuditEntry]](list)
        for entry in self.entries:
            self._selections[entry.kind, None].append(entry)
            self._selections[entry.kind, entry.digest].append(entry)
        self._revisions = {one["revision"]: one for one in self._list_revisions()}
        self._specs = [one for one in self.select(AuditKind.DEPLOYMENT) if "spec" in one.data]

    def select(self, kind: AuditKind, digest: str | None = None) -> Sequence[AuditEntry]:
        """Return the entries of a kind, or only those about one digest, oldest first."""
        return self._selections.get((kind, digest), ())

    def find_spec(self, time: datetime | None = None) -> Plain:
        """Return the data of the spec at a time. Before the first entry, it is the first spec."""
        if not (specs := self._specs):
            return {}
        return ((find_last(specs, time) or specs[0]) if time else specs[-1]).data

    def find_revision(self, name: str) -> Plain | None:
        """Return the model, URI and digest of a revision."""
        return self._revisions.get(name)

    def find_model(self, digest: str) -> Plain | None:
        """Return the latest revision with a digest, or a stand-in if it was only assessed."""
        return self._models.get(digest)

    @cached_property
    def _models(self) -> Mapping[str, Plain]:
        named = (one.data["spec"]["model"] for one in self._specs if one.data["spec"])
        uris = {one.get("digest"): one["uri"] for one in named}
        models: dict[str, Plain] = {
            digest: {"revision": "", "model": "", "uri": uris.get(digest, ""), "digest": digest}
            for digest in {one.digest for one in self.entries}
        }
        for one in self.revisions:
            models[one["digest"] or self._find_origin("", one["uri"])[0]] = one
        return models

    @cached_property
    def _clearances(self) -> "_Clearances":
        return _Clearances(self.select(AuditKind.CLEARANCE))

    @cached_property
    def _promotions(self) -> Mapping[str, Sequence[AuditEntry]]:
        found = defaultdict[str, list[AuditEntry]](list)
        for one in self.select(AuditKind.VERDICT):
            if one.data.get("outcome") == "Promoted":
                found[one.digest].append(one)
        return found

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
        first, share = None, list[Plain]()
        for entry in takewhile(lambda one: one.time <= time, self._list_changes()):
            own = [one for one in _list_shares(entry) if one["revision"] == revision["revision"]]
            first, share = first if own == share else entry, own
        found = next(self.list_periods(Period(time, time)), None)
        if not (found and first and share):
            return self.describe(time, [{**revision, **_NOT_LOADED}])
        models = tuple(one for one in found.models if one.revision == revision["revision"])
        return replace(found, models=models, since=first.time, entry=first.sequence)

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
        spec, last = self.find_spec(time), find_last(self.select(AuditKind.CLEARANCE), time)
        clearance = last.data if last else {}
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
        decisions = tuple(self._list_decisions(digest, time, self.find_trainers(digest)))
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
            released_by=self._list_releasers(revision, time),
            decisions=decisions,
            requirements=self._find_requirements(digest, time, revision.get("role", "")),
            training=training,
            settings=self.find_settings(revision["revision"], time),
        )

    def _list_releasers(self, revision: Plain, time: datetime) -> tuple[str, ...]:
        """Return who applied a revision's model, and whose actions advanced its rollout."""
        authors, actions = self._releases
        steps = (*authors.get(revision["uri"], ()), *actions.get(revision["revision"], ()))
        return tuple(dict.fromkeys(text for at, text in sorted(steps) if at <= time))

    @cached_property
    def _releases(self) -> tuple[_Steps, _Steps]:
        """The authors by URI, and the actions by revision."""
        authors, actions, last = _Steps(list), _Steps(list), None
        for one in self._specs:
            uri = one.data["spec"].get("model", {}).get("uri")
            if uri != last and (by := one.data.get("appliedBy")):
                authors[uri].append((one.time, f"{by} (apply)"))
            last = uri
        for one in self.select(AuditKind.ACTION):
            if one.data.get("state") == "Done" and (verb := one.data.get("verb")) in _RELEASING:
                actions[one.data["revision"]].append((one.time, f"{one.actor} ({verb})"))
        return authors, actions

    def find_settings(self, revision: str, time: datetime) -> Plain:
        """Return the settings that could change a revision's responses at a time."""
        data = self.find_spec(time)
        found = dict(select_settings(data.get("spec", {}), RESPONSE_SETTINGS))
        found["outputs"] = data.get("revisionOutputs", {}).get(revision, found.get("outputs"))
        return {path: one for path, one in found.items() if one is not None}

    def _list_decisions(
        self, digest: str, time: datetime, trainers: set[str]
    ) -> Iterator[RecordedDecision]:
        kinds = AuditKind.APPROVAL, AuditKind.OVERRIDE
        entries = [one for kind in kinds for one in self.select(kind, digest) if one.time <= time]
        entries.sort(key=order)
        parts = self._clearances.find_parts(digest, time) if entries else ()
        counted = _list_counted(parts)
        for place, entry in enumerate(entries):
            name = entry.data.get("name", "")
            ever = counted.get(name) or self._clearances.find_counted(digest, name, time)
            stamp = ever.get("expires") or entry.data.get("expires")
            expires = datetime.fromisoformat(stamp) if stamp else None
            is_surplus = any(_is_surplus(entry, part) for part in parts)
            by_trainer = identify_person(entry.actor) in trainers
            is_own = by_trainer and entry.data.get("role") == ApprovalRole.VALIDATOR
            states = (
                ("", entry.data.get("decision") not in {"Approve", "Override"}),
                ("revoked", any(_ends(later, entry) for later in entries[place + 1 :])),
                ("expired", expires is not None and expires <= time),
                (COUNTED, name in counted),
                ("for a trade-off", name in self._clearances.for_trade_offs),
                ("not counted", is_own and not ever),
                ("signed off", (is_surplus or not parts) and self._is_sign_off(entry)),
                ("not needed", is_surplus),
                ("no longer counted", bool(ever)),
            )
            yield RecordedDecision(
                by=entry.actor,
                role=entry.data.get("role", ""),
                decision=entry.data.get("decision", "Redacted"),
                reason=entry.data.get("reason", ""),
                time=entry.time,
                expires=expires,
                state=next((state for state, holds in states if holds), "not counted"),
                by_trainer=by_trainer,
                entry=entry.sequence,
            )

    def _is_sign_off(self, decision: AuditEntry) -> bool:
        """Return whether a tester made the decision while the strategy had a preview step."""
        if decision.data.get("role") != ApprovalRole.TESTER:
            return False
        data = self.find_spec(decision.time)
        strategy = (data.get("spec", {}) | data.get("requested", {})).get("strategy", {})
        return any("preview" in step for step in strategy.get("steps", ()))

    def find_clearance(self, entry: AuditEntry) -> Plain:
        """Return the data of the last assessment before an entry, if there is one."""
        return last.data if (last := self._clearances.find_before(entry)) else {}

    def find_trainers(self, digest: str) -> set[str]:
        """Return the people who trained a model, as `identify_person` spells them."""
        training = self._find_origin(digest, "")[1] if digest else None
        return set(map(identify_person, training.trainers if training else ()))

    def is_governed(self, entry: AuditEntry) -> bool:
        """Return whether the last assessment before an entry was made under a policy."""
        last = self._clearances.find_before(entry)
        return last is not None and (last.is_redacted or _has_policy(last.data))

    def _find_requirements(self, digest: str, time: datetime, role: str) -> tuple[Plain, ...]:
        last = find_last(self.select(AuditKind.CLEARANCE, digest), time)
        promotion = find_last(self._promotions.get(digest, ()), time)
        if last and promotion and role != "candidate" and self.is_governed(promotion):
            last = min(self._clearances.find_before(promotion, digest) or last, last, key=order)
        found = last.data.get("requirements", ()) if last and digest else ()
        return tuple({"name": "", "met": False, "message": "", **one} for one in found)


class _Clearances:
    """The indexes of a deployment's clearance entries."""

    def __init__(self, entries: Sequence[AuditEntry]) -> None:
        self._ungoverned = [one for one in entries if not _has_policy(one.data)]
        self.for_trade_offs = _list_counted(one.data.get("tradeOff", {}) for one in entries).keys()
        self._assessing = defaultdict[str, list[AuditEntry]](list)
        self._counting = defaultdict[tuple[str, str], list[AuditEntry]](list)
        for entry in (one for one in entries if _has_policy(one.data)):
            for part in (one for one in _list_parts(entry) if "digest" in one):
                self._assessing[part["digest"]].append(entry)
                for name in _list_counted([part]):
                    self._counting[part["digest"], name].append(entry)
        arrived = defaultdict[str | None, list[AuditEntry]](list)
        for entry in sorted(entries, key=_SEQUENCE):
            arrived[None].append(entry)
            arrived[entry.digest].append(entry)
        newer = partial(max, key=order)
        self._newest = {digest: list(accumulate(own, newer)) for digest, own in arrived.items()}

    def find_before(self, entry: AuditEntry, digest: str | None = None) -> AuditEntry | None:
        """Return the newest clearance that the log had when an entry arrived."""
        newest = self._newest.get(digest, [])
        count = bisect_left(newest, entry.sequence, key=_SEQUENCE)
        return newest[count - 1] if count else None

    def find_parts(self, digest: str, time: datetime) -> Sequence[Plain]:
        """Return the last assessments of a digest, or none if no policy has applied since."""
        last, end = find_last(self._assessing[digest], time), find_last(self._ungoverned, time)
        return () if not last or (end and order(end) > order(last)) else _list_parts(last, digest)

    def find_counted(self, digest: str, name: str, time: datetime) -> Plain:
        """Return an approval or override as it was last counted, if it ever was."""
        last = find_last(self._counting[digest, name], time)
        return _list_counted(_list_parts(last, digest))[name] if last else {}


def _list_shares(entry: AuditEntry) -> list[Plain]:
    return list(entry.data.get("revisions", ()))


def _has_policy(clearance: Plain) -> bool:
    return bool(clearance.get("policy") or clearance.get("requirements"))


def _list_parts(clearance: AuditEntry, digest: str | None = None) -> list[Plain]:
    """Return the assessments of the desired and the stable model, or those of one digest."""
    parts = [clearance.data, clearance.data.get("stable") or {}]
    if clearance.data.get("settings", {}).get("waiting"):  # those approvals cover nothing yet
        del parts[0]
    return [one for one in parts if digest in {None, one.get("digest")}]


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
