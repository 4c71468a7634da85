"""One reconcile pass (observe, decide, persist, act), shared by the operator and rehearsals.

The decision is persisted before traffic changes. If that fails, traffic stays as it is. An engine
failure is passed to the core in the next pass.
"""

from dataclasses import dataclass, replace
from datetime import timedelta

from sluice_core.api.defaults import apply_defaults
from sluice_core.api.v1alpha1 import Spec
from sluice_core.backtest import Backtest
from sluice_core.clearance import Clearance
from sluice_core.phase import Phase
from sluice_core.types import (
    Action,
    GateQuery,
    ModelComparison,
    Observation,
    ServingStatus,
    SignOff,
)
from sluice_judge.gates import can_tally
from sluice_kube.errors import SluiceError

from sluice_operator.rollout.anchor import add_anchor_gates, build_anchor_queries
from sluice_operator.rollout.backtest import accepts_backtest, is_judged
from sluice_operator.rollout.builtin_gates import add_builtin_gates
from sluice_operator.rollout.decide import Decision, apply_rules
from sluice_operator.rollout.follow_up import build_follow_up_queries
from sluice_operator.rollout.gate_defaults import fill_gate_defaults
from sluice_operator.rollout.interfaces import (
    NO_FAILURE,
    Clients,
    EngineFailure,
    add_engine_failure,
    build_engine_failure,
)
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.rules.clearance import find_permitted_traffic
from sluice_operator.rollout.segment_columns import assign_columns
from sluice_operator.rollout.shared_outage import MAX_OUTAGES
from sluice_operator.rollout.status import ALL_TRAFFIC, Status

JUDGING_PHASES = frozenset({Phase.SHADOWING, Phase.PROGRESSING, Phase.BAKING})
"""Phases in which a revision has traffic and its gates are evaluated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredState:
    """The desired state of one deployment."""

    spec: Spec
    actions: tuple[Action, ...] = ()
    deleted: bool = False
    clearance: Clearance | None = None
    barred: tuple[str, ...] = ()
    rejection: str = ""
    """See `Observation` for all three."""
    sign_off: SignOff | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Reconciliation:
    """One reconcile pass: what was observed, what was decided, and why acting failed."""

    spec: Spec
    """The spec with default steps and gates applied."""
    before: Status
    queries: tuple[GateQuery, ...]
    """The evidence queries of the gates."""
    seen: Observation
    decision: Decision
    refused: SluiceError | None = None
    """Why the engine could not act. The decision stays in effect, and the next pass retries."""


@dataclass(slots=True, kw_only=True)
class Memory:
    """State kept between passes. This class keeps it in memory, and the operator's persists it."""

    status: Status
    failure: EngineFailure = NO_FAILURE
    """The engine failure of the last pass."""

    def remember(self, result: Reconciliation) -> None:
        """Store the decision before traffic is changed.

        Raises:
            SluiceError: The decision cannot be stored. Traffic must stay as it is.
        """
        self.status = result.decision.status

    def is_settled(self, result: Reconciliation) -> bool:
        """Return whether the engine already has this traffic and no work is pending."""
        return False


@dataclass(frozen=True, slots=True, kw_only=True)
class Intervals:
    """The time between two passes, depending on what the rollout is waiting for."""

    judging: timedelta = timedelta(seconds=5)
    """While collecting evidence from a serving revision."""
    waiting: timedelta = timedelta(seconds=1)
    """While waiting for the router or a model server."""
    idle: timedelta = timedelta(minutes=5)
    """While idle. Watches report any change."""
    recommending: timedelta = timedelta(seconds=15)
    """While late labels can overturn a recommendation, on which another controller may act."""

    def until_next_pass(self, decision: Decision) -> timedelta:
        """Return how long to wait after a decision."""
        status = decision.status
        if decision.requeue_after == timedelta(0):
            return timedelta(0)
        if decision.requeue_after is None and status.drift_since is None:
            is_open = status.follow_up and status.stable and status.stable.is_external
            return min(self.idle, self.recommending) if is_open else self.idle
        steady = status.drift_since is None and status.unready_since is None
        return self.judging if steady and status.phase in JUDGING_PHASES else self.waiting


def reconcile(desired: DesiredState, memory: Memory, clients: Clients) -> Reconciliation:
    """Run one pass. Repeating it after a lost status write gives the same decision.

    The decision holds even if the engine fails. A rollback begins although the router is
    unavailable, and each pass retries the routing.
    """
    own, before = apply_defaults(desired.spec), memory.status
    serving = observe_serving(memory, clients)
    comparison = _compare_models(own, before, serving, clients)
    task, has_views = (comparison.task, comparison.has_views) if comparison else ("", False)
    objective = before.get_objective(comparison) if before.evidence_revision else None
    spec = add_builtin_gates(
        own, task, clients.builtin_metrics, before, has_views=has_views, objective=objective
    )
    spec = fill_gate_defaults(spec, clients.builtin_metrics, before)
    queries = build_queries(spec, replace(before, objective=objective))
    queries += build_anchor_queries(spec, replace(before, objective=objective))
    queries = _omit_early_queries(spec, before, serving, comparison, queries)
    asked = (*queries, *build_follow_up_queries(before, clients.clock()))
    found = clients.evidence.windows(before.deployment, asked)
    spec = add_anchor_gates(spec, before, found)
    unused = {one.gate for one in queries} - {gate.name for gate in spec.gates}
    queries = tuple(one for one in queries if one.gate not in unused)
    windows = tuple(one for one in found if one.gate not in unused)
    seen = Observation(
        now=clients.clock(),
        serving=serving,
        windows=windows,
        actions=desired.actions,
        deleted=desired.deleted,
        clearance=desired.clearance,
        barred=desired.barred,
        rejection=desired.rejection,
        comparison=comparison,
        users=clients.find_user_traffic(queries[0].rollout)
        if queries and before.judged_revision
        else None,
        preview=clients.observe_preview(before.deployment) if before.preview else None,
        sign_off=desired.sign_off,
        backtest=_read_backtest(spec, before, comparison, clients) if objective else None,
        max_outages=MAX_OUTAGES if before.on_trial else 0,
    )
    decision = apply_rules(spec, before, seen)
    result = Reconciliation(spec=spec, before=before, queries=queries, seen=seen, decision=decision)
    memory.remember(result)
    if memory.is_settled(result) or _has_never_started(decision.status):
        return result
    try:
        clients.serving.route(
            before.deployment, find_permitted_traffic(spec, decision.status, seen)
        )
    except SluiceError as error:
        memory.failure = build_engine_failure(error)
        return replace(result, refused=error)
    memory.failure = NO_FAILURE
    return result


def _omit_early_queries(
    spec: Spec,
    status: Status,
    serving: ServingStatus,
    comparison: ModelComparison | None,
    queries: tuple[GateQuery, ...],
) -> tuple[GateQuery, ...]:
    """Let a Paired gate wait for the objective of a candidate that is still loading.

    Without it, the gate would count the pairs of an earlier attempt outside the pair log, and then
    keep that method, which supports neither days nor backtests.
    """
    if status.phase is not Phase.PREPARING or status.candidate is None:
        return queries
    if status.candidate.name in serving.ready and not (comparison and comparison.is_pending):
        return queries
    paired = {gate.name for gate in spec.gates if can_tally(gate)}
    return tuple(one for one in queries if one.tally or one.gate not in paired)


def _read_backtest(
    spec: Spec, status: Status, comparison: ModelComparison | None, clients: Clients
) -> Backtest | None:
    """Return a backtest only while it is new to a gate, which keeps the record small."""
    found = clients.read_backtest(status) if accepts_backtest(spec, status) else None
    if found is None:
        return None
    status = assign_columns(spec, status, comparison, found.at)
    return None if is_judged(spec, status, found) else found


def _has_never_started(status: Status) -> bool:
    """Return whether the engine must not be called, as it would delete objects from a backup."""
    return status.phase is Phase.PENDING and status.attempt == 0


def observe_serving(memory: Memory, clients: Clients) -> ServingStatus:
    """Return the engine's state, with any outages and the failure of its last write."""
    stable, candidate = memory.status.stable, memory.status.candidate
    serving = clients.serving.observe(memory.status.deployment)
    watched = (stable, candidate) if memory.status.live_weight == ALL_TRAFFIC else (stable,)
    outages = {
        one.name: found for one in watched if one and (found := clients.find_outage(one.name))
    }
    if outages:
        serving = replace(serving, outages=outages)
    return add_engine_failure(serving, memory.failure, candidate.name if candidate else "")


def _compare_models(
    spec: Spec, status: Status, serving: ServingStatus, clients: Clients
) -> ModelComparison | None:
    baseline, judged = status.baseline_revision, status.judged_revision
    if baseline is None or judged is None:
        return None
    if status.phase is Phase.PREPARING and judged.name not in serving.ready:
        return None
    comparison = clients.compare_models(spec, baseline.name, judged.name)
    if comparison and comparison.unknown and baseline.name in serving.starting:
        return replace(comparison, is_pending=True)
    return comparison
