"""Restores the state of a rollout from the object's status and the checkpoint in its RolloutRun."""

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from pydantic import TypeAdapter
from sluice_core.api.defaults import LOG_WEIGHT
from sluice_core.api.holds import parse_candidate_holds
from sluice_core.api.rolloutrun import MAX_CHECKPOINT
from sluice_core.api.status import RegistryStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import DEGRADED, NOT_RECOMMENDED, RECOMMENDED, Phase
from sluice_core.tally import ModelObjective, Tally
from sluice_kube.errors import SluiceError
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    ROLLOUT_RUN,
    Object,
    name_of,
    namespace_of,
    resource_version,
    status_of,
)

from sluice_operator.controller.status import parse_optional_time
from sluice_operator.controller.stored_messages import restore_message
from sluice_operator.controller.stored_records import parse_record
from sluice_operator.registry.report import mark_reported
from sluice_operator.rollout.legacy.frozen_texts import WAITING_CODES
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import (
    FollowUp,
    GateState,
    Status,
    Waiting,
    map_gate_states,
)
from sluice_operator.rollout.users import reset_step_safety

_GATES: TypeAdapter[dict[str, GateState]] = TypeAdapter(dict[str, GateState])
_FOLLOW_UPS: TypeAdapter[tuple[FollowUp | None, ...]] = TypeAdapter(tuple[FollowUp | None, ...])
_OBJECTIVE: TypeAdapter[ModelObjective | None] = TypeAdapter(ModelObjective | None)
_LOG_TRAFFIC = {
    Phase.SHADOWING: (0, 100),
    Phase.PROGRESSING: (LOG_WEIGHT, 0),
    Phase.PROMOTING: (100, 0),
}
"""The weight and mirror that the rules assume in log-only mode, whose status shows no traffic."""


class StatusFormatError(SluiceError):
    """The status of an object cannot be read. The message explains how to fix it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoredState:
    """The state saved by the previous operator process."""

    status: Status
    spec: Spec | None = None
    """The spec in use, if a revision is being evaluated. Its templates may no longer exist."""


def dump_checkpoint(status: Status, spec: Spec | None = None) -> str:
    """Serialize the evidence of all gates, the current step and the spec as JSON.

    Non-ASCII characters are not escaped, because six characters for each would be too long.
    Tallies that do not fit are left out. After a restart, they are counted again from the ledger.
    """
    text = _dump(status, spec)
    if len(text) <= MAX_CHECKPOINT:
        return text
    return _dump(map_gate_states(status, _drop_tally), spec)


def _drop_tally(state: GateState) -> GateState:
    if (paired := state.evidence.paired) is None:
        return state
    paired = replace(paired, tally=Tally(since=paired.tally.since, is_partial=True))
    return replace(state, cursor="", backtest=None, evidence=replace(state.evidence, paired=paired))


def _dump(status: Status, spec: Spec | None) -> str:
    revision = status.evidence_revision.name if status.evidence_revision else ""
    gates = _GATES.dump_python(dict(status.gates), mode="json")
    kept = {"step": status.step, "revision": revision, "gates": gates}
    kept |= {"objective": _OBJECTIVE.dump_python(status.objective)} if status.objective else {}
    if status.follow_up or status.previous_follow_up:
        follow_ups = (status.follow_up, status.previous_follow_up)
        kept["followUps"] = _FOLLOW_UPS.dump_python(follow_ups, mode="json")
    whole = kept | ({"spec": spec.to_dict()} if spec is not None else {})
    return json.dumps(whole, ensure_ascii=False)


def restore_state(cluster: KubernetesApi, body: Object) -> RestoredState:
    """Load the saved state. Evidence is read only if a revision is being evaluated.

    Raises:
        ClusterError: The RolloutRun could not be read.
        StatusFormatError: The status is damaged.
    """
    status = parse_status(body)
    if not (status.evidence_revision or status.follow_up) or status.attempt == 0:
        return RestoredState(status=status)
    text = _read_checkpoint(cluster, body, status.attempt)
    is_later = status.follow_up and status.follow_up.attempt < status.attempt
    if text == "{}" and is_later:  # this attempt has just begun
        with suppress(StatusFormatError):
            earlier = load_checkpoint(status, _read_checkpoint(cluster, body, status.attempt - 1))
            return RestoredState(status=replace(status, follow_up=earlier.follow_up))
    revision = status.evidence_revision
    spec = _parse_spec(text, revision.name) if revision else None
    return RestoredState(status=load_checkpoint(status, text), spec=spec)


def _read_checkpoint(cluster: KubernetesApi, body: Object, attempt: int) -> str:
    run = cluster.get(ROLLOUT_RUN, namespace_of(body), run_name(name_of(body), attempt))
    return (run or {}).get("status", {}).get("checkpoint") or "{}"


def _parse_spec(text: str, revision: str) -> Spec | None:
    """Return a checkpoint's spec, or None if it is for another revision or operator version."""
    kept = json.loads(text)
    if kept.get("revision") != revision or "spec" not in kept:
        return None
    try:
        return Spec.model_validate(kept["spec"])
    except ValueError:
        return None


def load_checkpoint(status: Status, text: str) -> Status:
    """Return the status with the evidence from a checkpoint.

    Evidence for another revision is ignored. Safety that was proven in an earlier step applied to
    different traffic, so it must be proven again.

    Raises:
        StatusFormatError: The text is not a valid checkpoint.
    """
    revision = status.evidence_revision.name if status.evidence_revision else None
    try:
        checkpoint = json.loads(text)
        status = _add_follow_ups(
            status, _FOLLOW_UPS.validate_python(checkpoint.get("followUps", ()))
        )
        if revision is None or checkpoint.get("revision") != revision:
            return status
        gates = _GATES.validate_python(checkpoint["gates"])
        objective = _OBJECTIVE.validate_python(checkpoint.get("objective"))
    except (ValueError, KeyError, AttributeError) as error:
        raise StatusFormatError(
            f"cannot read the saved gate evidence of {revision or status.deployment} ({error});"
            f" delete the RolloutRun {run_name(status.deployment, status.attempt)} to collect it"
            " again",
            code="DamagedCheckpoint",
        ) from error
    if checkpoint.get("step") != status.step:
        gates = {name: reset_step_safety(gate) for name, gate in gates.items()}
    return replace(status, gates=gates, objective=objective)


def _add_follow_ups(status: Status, saved: tuple[FollowUp | None, ...]) -> Status:
    """Add the evidence of the follow-ups. The checkpoint may be older than the status."""
    known, current = {one.attempt: one for one in saved if one}, status.follow_up
    earlier = next((one for one in known.values() if one.attempt < status.attempt), None)
    return replace(
        status,
        follow_up=current and current.with_gates_of(known.get(current.attempt)),
        previous_follow_up=earlier if status.phase is Phase.BAKING else None,
    )


def parse_status(body: Object) -> Status:
    """Parse the object's status, without evidence. A new object has an empty status.

    Raises:
        StatusFormatError: The status has unexpected content.
    """
    plain = status_of(body)
    try:
        status = _build_status(name_of(body), plain) if plain else Status(deployment=name_of(body))
        if status.is_external:
            weight, mirror = _LOG_TRAFFIC.get(status.phase, (0, 0))
            status = replace(status, weight=weight, mirror=mirror)
        return replace(status, last_action="") if _is_restored(status, body) else status
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise StatusFormatError(
            f"cannot read the status of {namespace_of(body)}/{name_of(body)} ({error!r}); restore"
            " it, or delete the status to deploy the current model from scratch",
            code="DamagedStatus",
        ) from error


def restore_registry(body: Object, status: Status) -> RegistryStatus:
    """Return the saved record of registry reads and writes.

    If it is missing or damaged, the history is treated as already written, so that an old promotion
    cannot take `champion` from a newer one.
    """
    try:
        return RegistryStatus.model_validate(status_of(body).get("registry"))
    except ValueError:
        return mark_reported(RegistryStatus(), status)


def _is_restored(status: Status, body: Object) -> bool:
    """Return whether the last action's version is in the future, and so from another etcd.

    All actions in this cluster would then look older and would never be executed.
    """
    version = status.last_action.partition(".")[0]
    return version.isdecimal() and int(version) > resource_version(body)


def _build_status(name: str, plain: Mapping[str, Any]) -> Status:
    traffic, step = plain.get("traffic") or {}, plain.get("step") or {}
    pause, waiting = plain.get("pause"), (plain.get("governance") or {}).get("waiting")
    message = plain.get("decided") or plain.get("message", "")
    return parse_record(
        Status,
        plain,
        deployment=name,
        phase=_parse_phase(pause["phase"] if pause else plain["phase"]),
        holds=parse_candidate_holds(plain.get("holds", ())),
        step=step.get("index", 0),
        step_since=parse_optional_time(step.get("since")),
        weight=traffic.get("desiredWeight", 0) or traffic.get("withheldWeight", 0),
        is_withheld="withheldWeight" in traffic,
        withholdings=traffic.get("withholdings", 0),
        mirror=traffic.get("mirrorPercent", 0),
        epoch=traffic.get("epoch", 0),
        peak_weight=traffic.get("peakWeight", 0),
        waiting=parse_record(Waiting, waiting) if waiting and waiting["revision"] else None,
        message=restore_message(
            message, {**plain, "code": plain.get("code") or WAITING_CODES.get(message)}
        ),
    )


def _parse_phase(shown: str) -> Phase:
    """Parse a displayed phase. `Degraded` maps to `Healthy`, because each pass derives it."""
    if shown == NOT_RECOMMENDED:
        return Phase.ROLLED_BACK
    return Phase.HEALTHY if shown in {DEGRADED, RECOMMENDED} else Phase(shown)
