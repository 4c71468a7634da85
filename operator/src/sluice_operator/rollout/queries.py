"""Build the queries that the gates of a deployment send to their evidence sources."""

from collections.abc import Mapping

from sluice_core.api.metric import (
    NUMBER_METRICS,
    PAIRED_ONLY,
)
from sluice_core.api.v1alpha1 import (
    AnswerPart,
    Comparison,
    Gate,
    Metric,
    Spec,
)
from sluice_core.phase import Phase
from sluice_core.tally import ModelObjective, ReviewQuery, TallyQuery
from sluice_core.types import Counters, GateQuery, Kpi, Revision
from sluice_judge.gates import build_gate_query, can_tally, get_error_cap
from sluice_judge.pair_evidence import Concern
from sluice_judge.policy import AMOUNT, CLASSIFY
from sluice_judge.segments import list_columns

from sluice_operator.rollout.doubts import choose_stable_check, needs_checks
from sluice_operator.rollout.gates import (
    adapts_maturity,
    find_awaited_gates,
    get_gate_state,
    get_maturity,
)
from sluice_operator.rollout.reviews import build_review_queries
from sluice_operator.rollout.servers import get_relayed
from sluice_operator.rollout.status import Status
from sluice_operator.rollout.users import (
    format_rollout_id,
)


def build_queries(
    spec: Spec, status: Status, reviews: Mapping[str, ReviewQuery] | None = None
) -> tuple[GateQuery, ...]:
    """Return the current queries for the evidence sources. Empty if no revision is judged.

    Args:
        spec: Completed by `apply_defaults`.
        status: The current status.
        reviews: The review queries, if the spec has only some of the gates.
    """
    judged, against = status.evidence_revision, status.stable
    if judged is None or against is None:
        return ()
    follow_up = status.follow_up
    replaced = follow_up.baseline if follow_up and status.is_following else against.name
    counted = (state.evidence.paired for state in status.gates.values())
    since = min((one.tally.since for one in counted if one), default=None)
    baseline, renamed = status.baseline_revision or against, spec.compatibility
    classes = tuple((one.candidate, one.stable) for one in renamed.classes) if renamed else ()
    has_mirror = any(step.mirror for step in spec.strategy.plan)
    only_copies = _is_only_mirrored(spec, status, judged)
    columns = {name: list_columns(state.evidence) for name, state in status.gates.items()}
    tagged = tuple(sorted({one for gate in spec.gates for one in columns.get(gate.name, ())}))
    reviews = build_review_queries(spec, status) if reviews is None else reviews
    awaited = (gate for gate in spec.gates if gate.name in find_awaited_gates(spec, status))
    paired = (gate.name for gate in awaited if build_tally_query(gate, status))
    is_shadow = status.mirror or (status.interruption and status.interruption.mirror)
    checking = next(paired, "") if is_shadow and get_relayed(status.candidate) else ""
    is_backtesting = status.on_trial and any(
        one.backtest for one in spec.strategy.plan[status.step :][:1]
    )
    errors = (gate for gate in spec.gates if checking and gate.metric is Metric.ERROR_RATE)
    copies = max((get_gate_state(one, status).evidence.samples for one in errors), default=0)
    return tuple(
        GateQuery(
            gate=gate.name,
            metric=gate.metric,
            comparison=gate.comparison,
            stable=replaced
            if can_tally(gate)
            else (baseline if adapts_maturity(gate) else against).name,
            candidate=judged.name,
            cursor=get_gate_state(gate, status).cursor,
            rollout=format_rollout_id(judged.name, status.attempt),
            is_split=len(status.routing.routes.weights) > 1,
            threshold=gate.threshold,
            maturity=get_maturity(gate),
            kpi=_kpi(gate),
            highest_error=get_error_cap(gate),
            counters=_counters(gate),
            answer=gate.answer or AnswerPart.CLASS,
            only_copies=only_copies and (has_mirror or not adapts_maturity(gate)),
            adapts_maturity=adapts_maturity(gate),
            classes=classes,
            by=columns.get(gate.name, ()),
            tagged=tagged if status.judged_revision else (),
            tally=build_tally_query(gate, status),
            since=since,
            until=status.scoring.shadow_end if status.scoring and status.is_following else None,
            copies=copies if gate.name == checking else None,
            is_mirrored=bool(status.mirror) or not (is_backtesting or gate.name == checking),
            checks_stable=choose_stable_check(spec, status, gate),
            objective=get_objective(gate, status) if needs_checks(status, gate) else None,
            review=reviews.get(gate.name),
            only_class=None if can_tally(gate) else gate.positive,
            positive=status.objective.positive if status.objective else None,
        )
        for gate in find_active_gates(spec, status)
    )


def build_tally_query(gate: Gate, status: Status) -> TallyQuery | None:
    """Return None for a gate that counts labels as they arrive, without the pair log.

    Accuracy and MeanAbsoluteError do so if the objective is unknown, or if they began that way.
    """
    if not can_tally(gate):
        return None
    evidence, objective = get_gate_state(gate, status).evidence, status.objective
    is_required = gate.metric in PAIRED_ONLY or gate.labels or evidence.paired
    if not is_required and (objective is None or evidence.samples or evidence.pairs.unlabelled):
        return None
    matches_flags = status.has_accepted(gate.name, Concern.FLAGS_MOVED)
    return build_gate_query(gate, get_objective(gate, status), matches_flags=matches_flags)


def get_objective(gate: Gate, status: Status) -> ModelObjective:
    """Return the model's objective, or else the one that the gate's metric implies."""
    is_numeric = gate.metric in NUMBER_METRICS
    return status.objective or ModelObjective(goal=AMOUNT if is_numeric else CLASSIFY)


def _is_only_mirrored(spec: Spec, status: Status, judged: Revision) -> bool:
    """Return whether the candidate serves no clients. Only the routes show this on all engines.

    Mirroring comes before the first weight. The candidate serves clients from the pass in which the
    router reports that weight, and later weights do not change this.
    """
    if status.phase is Phase.BAKING or status.is_withheld:  # its clients' labels still count
        return False
    if not status.routing.routes.weights.get(judged.name):
        return True
    had_users = any(step.set_weight for step in spec.strategy.plan[: status.step])
    return status.steady_since is None and not had_users


def _kpi(gate: Gate) -> Kpi | None:
    if (kpi := gate.kpi) is None:
        return None
    per_user = str(gate.per_user or "")
    return Kpi(name=kpi.name, lowest=kpi.lowest, highest=kpi.highest, per_user=per_user)


def _counters(gate: Gate) -> Counters | None:
    pair = gate.counters
    return None if pair is None else Counters(bad=pair.bad, total=pair.total, label=pair.label)


def find_active_gates(spec: Spec, status: Status) -> tuple[Gate, ...]:
    """Return the gates to query now.

    Gates are queried before the candidate's first request, so that their cursors precede it. During
    a bake only the new stable serves, so comparisons and SampleRatio stop. The built-in quality
    guardrail continues, because labels for the canary's predictions may still arrive. No gate is
    queried during a preview. Paired gates continue during the follow-up.
    """
    followed = tuple(g for g in spec.gates if status.is_following and build_tally_query(g, status))
    if status.phase is Phase.BAKING:
        return followed + tuple(
            gate
            for gate in spec.gates
            if (gate.comparison is Comparison.ABSOLUTE and gate.metric is not Metric.SAMPLE_RATIO)
            or adapts_maturity(gate)
        )
    return spec.gates if status.on_trial and not status.is_previewing else followed
