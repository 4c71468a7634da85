"""Finds the gates that batch predictions cannot satisfy."""

from datetime import datetime, timedelta

from sluice_core.api.metric import BURST_METRICS
from sluice_core.api.server import BASE_PATH, ServerRequest
from sluice_core.api.v1alpha1 import Comparison, Metric, Spec
from sluice_core.message import Message
from sluice_core.phase import Phase

from sluice_operator.rollout.concerns import needs_proof
from sluice_operator.rollout.gates import find_awaited_gates
from sluice_operator.rollout.status import Status

_SCRAPE_SECONDS = 20
"""How long after its prediction a request usually appears in the metrics."""
_IDLE = timedelta(hours=1)


def needs_requests(spec: Spec) -> bool:
    """Return whether a promotion requires a proof that only online requests can provide."""
    return any(
        gate.comparison is not Comparison.PAIRED and needs_proof(spec, gate) for gate in spec.gates
    )


def find_gates_without_requests(spec: Spec, status: Status, now: datetime) -> tuple[str, ...]:
    """Return the awaited gates that have seen no request, despite pairs or after a long time."""
    gates = (gate for gate in spec.gates if gate.metric in BURST_METRICS - {Metric.COUNTERS})
    states = {gate.name: status.gates[gate.name] for gate in gates if gate.name in status.gates}
    has_requests = any(one.evidence.samples or one.evidence.stable.total for one in states.values())
    if has_requests or spec.is_external or status.phase not in {Phase.SHADOWING, Phase.PROGRESSING}:
        return ()
    paired = filter(None, (one.evidence.paired for one in status.gates.values()))
    if all(one.tally.now < _SCRAPE_SECONDS for one in paired) and status.time_in_step(now) < _IDLE:
        return ()
    awaited = find_awaited_gates(spec, status)
    idle = (name for name, one in states.items() if _is_idle(one.error))
    return tuple(name for name in idle if name in awaited)


def _is_idle(error: str) -> bool:
    """Return whether a gate has no error, other than one that a first request would end."""
    return not error or (isinstance(error, Message) and "idle" in error.params)


def describe_missing_requests(spec: Spec, status: Status, now: datetime) -> str:
    """Return why the step cannot end on batches alone, with the remedy, or ""."""
    if not (names := find_gates_without_requests(spec, status, now)):
        return ""
    if spec.model.is_relayed:
        request = spec.model.request or ServerRequest()
        method, path = request.method or "POST", request.path
        base = BASE_PATH.format(deployment=status.deployment)
        return f"No request has been counted. Callers must {method} to {base}{path} on the gateway"
    return (
        f"No online request has been counted, and batches cannot satisfy {', '.join(names)}. If"
        " this model only scores batches, apply the policy from `sluice rollout init"
        f" {status.deployment} --batch`"
    )
