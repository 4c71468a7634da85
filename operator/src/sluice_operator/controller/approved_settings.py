"""Chooses the governed settings that are in effect while the spec has unapproved ones. No I/O."""

import json
from collections.abc import Iterable
from typing import NamedTuple

from sluice_core.api.governance import RiskClass
from sluice_core.api.status import RevisionSettingsStatus, SettingsStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.clearance import Clearance
from sluice_core.governance import compute_policy_digest
from sluice_core.governance.fields import GOVERNED_FIELDS, ROLLOUT_FIELDS, SERVING_FIELDS
from sluice_core.governance.settings import (
    Settings,
    list_changes,
    replace_settings,
    select_settings,
)
from sluice_core.types import Revision

from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Status

_OF_MODEL = ("outputs", "fallback")
"""The settings that return with a model. Its former backend or brokers may no longer exist."""
_CLASS = "governance.riskClass"


class _Record(NamedTuple):
    policy_digest: str
    values: Settings
    is_assumed: bool = False


class ApprovedSettings:
    """The settings with which each revision of a deployment was cleared, during one pass."""

    def __init__(self, spec: Spec, status: Status, known: SettingsStatus, last_class: str) -> None:
        """`last_class` is the class of a deleted deployment with this name, if there was one."""
        self._status, self._wanted = status, build_revision(status.deployment, spec)
        self._last_class = known.risk_class or last_class
        self.policy_digest = compute_policy_digest(spec)
        self._requested = _Record(self.policy_digest, select_settings(spec.to_dict()))
        self._records = {
            one.revision: _Record(one.policy_digest, json.loads(one.values), one.assumed)
            for one in known.revisions
        }
        self._former = (
            known.former if status.stable and status.stable.name == known.stable else None
        )
        if status.stable:
            self._records[status.stable.name] = self._recall_stable(self._records.get(known.stable))
        is_return = self._former and self._former.policy_digest == self.policy_digest
        if is_return and self.waiting and not self.lowers_class:
            self._records[self._wanted.name], self._former = self._requested, None

    @property
    def waiting(self) -> tuple[str, ...]:
        """The spec's changes to the stable model's settings, if it names that model."""
        if self._wanted != self._status.stable:
            return ()
        return list_changes(self._records[self._wanted.name].values, self._requested.values)

    @property
    def risk_class(self) -> str:
        """The declared class that the spec cannot lower without the approvals of that class."""
        stable = self._find(self._status.stable)
        return stable.values.get(_CLASS, "") if stable else self._last_class

    @property
    def lowers_class(self) -> bool:
        """Whether the spec declares a class below `risk_class`."""
        return _rank(self._requested.values.get(_CLASS)) < _rank(self.risk_class)

    def keep_class(self, spec: Spec) -> Spec:
        """Return the spec with at least `risk_class`."""
        return (
            apply_settings(spec, {_CLASS: self.risk_class}, (_CLASS,))
            if self.lowers_class
            else spec
        )

    def list_assumed(self, revision: Revision) -> list[str] | None:
        """Return the settings that a revision has from another model, or None if it has its own."""
        record = self._find(revision)
        return list(_pick(record.values, _OF_MODEL)) if record and record.is_assumed else None

    def list_policy_digests(self, revision: Revision) -> tuple[str, ...]:
        """Return the digests whose approvals cover a revision's settings, or none if unknown."""
        is_current = revision == self._wanted == self._status.stable and not self.waiting
        record = self._find(revision)
        digests = self.policy_digest if is_current else "", record.policy_digest if record else ""
        return tuple(dict.fromkeys(filter(None, digests)))

    def admit(self, clearance: Clearance, *, was_approved: bool = False) -> None:
        """Record the spec's settings for its model, if their clearance permits that.

        `was_approved` is about the settings of stable that these replace.
        """
        status, name = self._status, self._wanted.name
        if was_approved and clearance.may_promote:
            self._former = RevisionSettingsStatus(
                revision=name, policy_digest=self._records[name].policy_digest
            )
        # The clearance rule keeps only a new model away from clients until testers sign off.
        is_new = self._wanted not in {
            status.stable,
            status.previous,
            status.standby,
            *status.promoted,
        }
        if clearance.may_promote or (is_new and clearance.may_load):
            self._records[self._wanted.name] = self._requested

    def choose(self, clearance: Clearance) -> Settings | None:
        """Return the settings in effect, or None while no model has been cleared."""
        status, own = self._status, self._find(self._wanted)
        stable = self._find(status.stable or status.candidate) or own
        if stable is None:
            return None
        is_running, is_rejected = (
            self._wanted == status.candidate,
            self._wanted.name in status.rejected,
        )
        serving = rollout = stable
        if own and _is_whole(own) and (clearance.may_load or is_running):
            is_admitted = clearance.is_approved if is_running else clearance.may_promote
            serving, rollout = own if is_admitted and not is_rejected else stable, own
        if self._wanted in status.promoted and self._wanted != status.stable and not is_rejected:
            # A rollback may use a faster strategy. Its start hands stable's gates to the follow-up.
            rollout = self._requested if is_running else stable
        return (
            _pick(serving.values, set(SERVING_FIELDS) - {"outputs"})
            | _pick(stable.values, ("outputs",))
            | _pick(rollout.values, ROLLOUT_FIELDS)
        )

    def to_status(self, chosen: Settings | None) -> SettingsStatus:
        """Return what other processes and the next pass need, given the result of `choose`."""
        status = self._status
        current = self._wanted, status.stable, status.candidate
        revisions = dict.fromkeys(
            filter(None, (*current, status.previous, status.standby, *status.promoted))
        )
        return SettingsStatus(
            waiting=self.waiting,
            former=self._former,
            risk_class=self.risk_class,
            in_effect=_dump(_pick(chosen, SERVING_FIELDS)) if chosen else "",
            outputs_by_revision=self._format_outputs(chosen.get("outputs")) if chosen else "",
            stable=status.stable.name if status.stable else "",
            revisions=tuple(
                RevisionSettingsStatus(
                    revision=one.name,
                    policy_digest=record.policy_digest,
                    assumed=record.is_assumed,
                    values=_dump(
                        record.values if one in current else _pick(record.values, _OF_MODEL)
                    ),
                )
                for one in revisions
                if (record := self._find(one))
            ),
        )

    def _find(self, revision: Revision | None) -> _Record | None:
        return self._records.get(revision.name) if revision else None

    def _recall_stable(self, last: _Record | None) -> _Record:
        """Return all settings of stable. `last` has those of the last pass's stable revision."""
        requested, is_wanted = self._requested, self._wanted == self._status.stable
        own = self._find(self._status.stable)
        if last is None:  # without a record, the model predates the policy or this version
            return own or requested._replace(is_assumed=not is_wanted)
        own = own or last._replace(is_assumed=True)
        if not _is_whole(own):
            shared = _pick(last.values, set(GOVERNED_FIELDS) - set(_OF_MODEL))
            own = own._replace(values={**shared, **own.values})
        is_lowered = _rank(requested.values.get(_CLASS)) < _rank(own.values.get(_CLASS))
        is_same = is_wanted and own.policy_digest == self.policy_digest
        return requested if is_same and not is_lowered else own

    def _format_outputs(self, of_stable: object) -> str:
        """Return the value of the header `x-sluice-outputs`, or "" if all revisions agree."""
        is_rejected = self._wanted.name in self._status.rejected
        others = {
            one.name: record.values.get("outputs")
            for one in (*self._status.routing.revisions, *(() if is_rejected else (self._wanted,)))
            if (record := self._find(one)) and record.values.get("outputs") != of_stable
        }
        return _dump({"revisions": others, "default": of_stable}) if others else ""


def apply_settings(spec: Spec, settings: Settings, paths: Iterable[str] = GOVERNED_FIELDS) -> Spec:
    """Return the spec with other settings."""
    plain = spec.to_dict()
    if select_settings(plain, paths) == settings:
        return spec
    return Spec.model_validate(replace_settings(plain, settings, paths))


def _is_whole(record: _Record) -> bool:
    return "strategy" in record.values


def _pick(settings: Settings, paths: Iterable[str]) -> dict[str, object]:
    return {path: settings[path] for path in paths if path in settings}


def _rank(risk_class: str | None) -> int:
    return RiskClass(risk_class or RiskClass.LOW).rank


def _dump(value: object) -> str:
    return json.dumps(value, sort_keys=True, separators=(",", ":"))
