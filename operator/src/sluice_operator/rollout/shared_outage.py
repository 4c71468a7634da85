"""Detects an outage that stable and the candidate share, which is no evidence against either."""

from collections.abc import Iterator
from dataclasses import replace

from sluice_core.api.metric import BURST_METRICS, Metric
from sluice_core.api.v1alpha1 import Spec
from sluice_core.phase import Phase
from sluice_core.types import Arm, Observation, Routes, Window

from sluice_operator.rollout.status import PauseReason, Status
from sluice_operator.rollout.users import reset_step_safety

MAX_OUTAGES = 3
"""The limit ends an attempt whose candidate causes the outages, such as by crashing its server."""
MIN_REQUESTS, MIN_CANDIDATE_REQUESTS = 10, 3
FAILED_SHARE = 0.5


def is_outage_shared(spec: Spec, status: Status, seen: Observation) -> bool:
    """Return whether a shared outage begins in this pass, or still interrupts the attempt."""
    if status.interruption is not None:
        return True
    is_running = status.phase in {Phase.SHADOWING, Phase.PROGRESSING}
    if not (seen.max_outages and is_running and (status.live_weight or status.mirror)):
        return False
    if status.pause is not None and status.pause.reason is PauseReason.STABLE_AWAY:
        return False  # the candidate has worked without stable
    assert status.stable is not None
    assert status.candidate is not None
    serving, both = seen.serving, {status.stable.name, status.candidate.name}
    if both.isdisjoint(serving.ready):
        # After `sluice up`, the engine learns of the revisions only from the first pass.
        is_new = serving.routes == Routes() and not (serving.waiting or serving.failed)
        return not (serving.error or is_new) and both.isdisjoint(serving.starting)
    if spec.fallback is not None:
        return False  # stable gets the requests that the candidate fails, which can overload it
    is_candidate_failing = any(
        _is_failing(one.candidate, MIN_CANDIDATE_REQUESTS) for one in _list_errors(spec, seen)
    )
    return is_candidate_failing and is_stable_failing(spec, status, seen)


def is_stable_failing(spec: Spec, status: Status, seen: Observation) -> bool:
    """Return whether stable is ready but fails most requests, as without its online store."""
    if status.stable is None or status.stable.name not in seen.serving.ready:
        return False
    outage = seen.serving.outages.get(status.stable.name)
    if outage is not None and outage.failed > outage.rejected:
        return True
    arms = (*(one.stable for one in _list_errors(spec, seen)), *list_latest_errors(spec, seen))
    return any(_is_failing(arm, MIN_REQUESTS) for arm in arms)


def list_latest_errors(spec: Spec, seen: Observation) -> list[Arm]:
    """Return stable's newest errors, which a Relative gate counts later than an Absolute one."""
    offsets = (one.offset for one in _list_errors(spec, seen))
    return [one.latest for one in offsets if one and one.latest]


def _list_errors(spec: Spec, seen: Observation) -> Iterator[Window]:
    names = {gate.name for gate in spec.gates if gate.metric is Metric.ERROR_RATE}
    return (one for one in seen.windows if one.gate in names)


def _is_failing(arm: Arm | None, least: int) -> bool:
    return arm is not None and arm.total >= least and arm.bad >= FAILED_SHARE * arm.total


def end_interruption(spec: Spec, status: Status) -> Status:
    """Restore the traffic. Failures that both revisions share can make any candidate look safe.

    The outage may have begun in a window that was counted, so safety must be proven again.
    """
    if (held := status.interruption) is None:
        return status
    names = {gate.name for gate in spec.gates if gate.metric in BURST_METRICS}
    gates = {k: reset_step_safety(one) if k in names else one for k, one in status.gates.items()}
    return replace(status, interruption=None, weight=held.weight, mirror=held.mirror, gates=gates)
