"""Explains the steps and gates of a ModelDeployment before it is applied."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import timedelta
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

from sluice_base.text import Text
from sluice_core.api.defaults import (
    DEFAULTS,
    FAMILY_ALPHA,
    QUALITY_STEP,
    build_log_quality_gates,
    sum_guardrail_alpha,
)
from sluice_core.api.gate import OnHarm
from sluice_core.api.holds import OPT_OUT
from sluice_core.api.metric import DELAYED_METRICS
from sluice_core.api.scalars import format_duration, format_with_days
from sluice_core.api.v1alpha1 import (
    Gate,
    GateRole,
    Metric,
    ModelDeployment,
    OnInconclusive,
    Spec,
    Step,
    StrategyType,
)
from sluice_core.api.validation.deployment import find_invalid_names
from sluice_core.errors import SpecError
from sluice_judge.gates import fill_gate
from sluice_judge.pairs.measures import MEASURES
from sluice_ledger.archive.policy import read_policy
from sluice_operator.rollout.builtin_gates import ALPHA, CLASSIFICATION, add_builtin_gates
from sluice_operator.rollout.default_quality import require_quality
from sluice_operator.rollout.gate_defaults import fill_gate_defaults
from sluice_operator.rollout.gates import find_objectives
from sluice_operator.rollout.quality import find_quality_gates
from sluice_operator.rollout.segment_columns import supports_segments
from sluice_operator.simulation.labels_needed import SEGMENTS
from sluice_operator.simulation.requests_needed import needs_burst_proof, simulate_requests

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.manifest import Manifest, read_manifest
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.durations import parse_label_delay
from sluice.services.messages.notices import warn_about_cluster
from sluice.services.policy.plan_forecast import (
    LabelForecast,
    LabelTraffic,
    StorageForecast,
    format_assumptions,
    format_estimate,
    list_storage_notes,
)
from sluice.services.policy.plan_model import PlannedModel, describe_server, read_model
from sluice.services.policy.plan_routes import plan_routes
from sluice.services.rollouts.hypotheses import (
    describe_harm,
    describe_safety,
    describe_segment_limits,
    describe_trade_off,
)
from sluice.services.rollouts.routes import format_route
from sluice.services.rollouts.status import open_rollouts

Plan = dict[str, Any]


def build_plans(
    manifest: Manifest,
    target: Target,
    workspace: Path,
    *,
    rate: float | None,
    label_coverage: float,
    label_delay: str | timedelta,
    sample_rate: float | None = None,
) -> list[Plan]:
    """Return the plan of each ModelDeployment, using the given templates and the applied ones.

    Raises:
        SpecError: An option is invalid, there is no ModelDeployment, or a template is missing.
    """
    traffic = LabelTraffic(
        rate=rate,
        coverage=label_coverage,
        delay=parse_label_delay(label_delay),
        sample_rate=sample_rate,
    )
    found, source = read_manifest(manifest)
    installation = choose_installation(target)
    place = installation.open_objects()
    if not found.deployments:
        raise SpecError(
            f"{source}: the file has no ModelDeployment to plan",
            hint=Text("add one, or apply its templates with {}", format_hint(target, "apply")),
            code="MissingDeployment",
        )
    existing = set(place.deployments())
    warn_about_cluster(find_invalid_names(found.deployments, existing))
    plans, ledger = [], installation.locate_file("ledger.db")
    for wanted in found.deployments:
        if sample_rate is None and ledger and (archive := read_policy(ledger)):
            traffic = replace(traffic, sample_rate=archive.get_rate(wanted.metadata.name))
        spec = place.in_force(wanted.spec, found.gates)
        if server := spec.model.server:
            model = describe_server(server)
        else:
            model = read_model(spec.model.uri, target, workspace, Path(source).parent)
        spec = require_quality(spec, objective=model.objective)
        kept = installation.assume_retention(spec)
        forecast = partial(
            LabelForecast,
            traffic=traffic,
            retention=kept,
            retention_advice=installation.retention_advice,
        )
        plan = _build_plan(wanted, spec, target, model, forecast)
        plan["storage"] = StorageForecast(
            traffic=traffic,
            retention=kept,
            installation=installation,
            recording=spec.recording,
            inputs=model.inputs,
        ).to_dict(plan["name"], plan["gates"])
        applied = open_rollouts(target).find(plan["name"]) if plan["name"] in existing else {}
        routes = plan_routes(plan, spec, applied)
        plans.append(plan | {"routes": [one.to_dict(target) for one in routes]})
    return plans


def _build_plan(
    wanted: ModelDeployment,
    spec: Spec,
    target: Target,
    model: PlannedModel,
    forecast: Callable[..., LabelForecast],
) -> Plan:
    own = {gate.name for gate in wanted.spec.gates}
    metrics = DELAYED_METRICS if spec.is_external else set(Metric)
    add = partial(add_builtin_gates, spec, CLASSIFICATION, metrics, objective=model.objective)
    whole, viewed = add(), add(has_views=spec.model.server is None)
    builtin, filled = whole.gates[len(spec.gates) :], fill_gate_defaults(spec, set(Metric))
    return {
        "name": wanted.metadata.name,
        "strategy": spec.strategy.type.value,
        "filled": spec.strategy.steps != wanted.spec.strategy.steps,
        "steps": list(_list_log_steps(spec) if spec.is_external else _list_steps(spec)),
        "gates": [
            _gate_to_dict(gate, own, spec)
            | _describe_segments(gate, model)
            | forecast(gate=filled.gate(gate.name), spec=filled, figures=model.figures).to_dict()
            for gate in spec.gates
        ],
        "objective": model.purpose or None,
        "packageProblem": model.problem or None,
        "builtinGateDetails": [
            {"name": gate.name, "metric": gate.metric.value, **_describe_hypotheses(gate)}
            for gate in builtin
        ],
        "builtinGates": [gate.name for gate in builtin],
        "builtinGatesWithViews": [gate.name for gate in viewed.gates[len(spec.gates) :]],
        "quality": _describe_quality(spec, builtin, target),
        "guardrailAlpha": round(sum_guardrail_alpha(spec.gates), 6),
        **({"logOnly": True} if spec.is_external else {}),
        "totalGuardrailAlpha": round(sum_guardrail_alpha(whole.gates), 6),
        "totalGuardrailAlphaWithViews": round(sum_guardrail_alpha(viewed.gates), 6),
        "objectiveAlpha": round(sum(spec.gate(name).alpha for name in find_objectives(spec)), 6),
        "guardrailAlphaBudget": FAMILY_ALPHA,
        "bake": format_duration(spec.rollback.bake),
    }


def _describe_quality(spec: Spec, builtin: tuple[Gate, ...], target: Target) -> Plan:
    """Return whether a promotion requires proof of prediction quality, and what happens if not."""
    awaited = {name for one in spec.strategy.plan if one.analysis for name in one.analysis.gates}
    gates = find_quality_gates(spec)
    required = [one.name for one in gates if one.name in awaited or one.role is GateRole.OBJECTIVE]
    if required and spec.strategy.type is not StrategyType.IMMEDIATE:
        ending = "recommendation" if spec.is_external else "promotion"
        message = f"Prediction quality is judged by {', '.join(required)} before the {ending}."
        if any(
            one.analysis.on_inconclusive is OnInconclusive.PROCEED
            for one in spec.strategy.plan
            if one.analysis and set(required) & set(one.analysis.gates)
        ):
            message += " With onInconclusive: Proceed, the rollout may continue without a verdict."
        if any(one.name == QUALITY_STEP for one in spec.strategy.steps):
            message += f" {OPT_OUT}."
        return {"required": True, "message": message}
    guardrails = [
        one.name
        for one in (*gates, *builtin)
        if one.metric is not Metric.REJECTION_RATE and one.on_harm is not OnHarm.PAUSE
    ]
    message = (
        "Prediction quality is not judged before the promotion: no gate that a step waits for"
        " checks accuracy or error, so a worse model can be promoted."
    )
    if guardrails:
        message += (
            f" If labels arrive in time, {' or '.join(guardrails)} rolls back a model that is"
            " proven worse."
        )
    advice = Text(
        "{} writes a policy that waits for a verdict.", format_hint(target, "rollout", "init")
    )
    return {"required": False, "message": Text("{} {}", message, advice)}


def _list_steps(spec: Spec) -> Iterator[Plan]:
    """Yield each step with its traffic, followed by the promotion."""
    weight = mirror = 0
    for number, step in enumerate(spec.strategy.plan, start=1):
        weight = step.set_weight or weight
        mirror = step.mirror.percent if step.mirror else 0 if step.set_weight else mirror
        yield {
            "step": number,
            "title": step.title,
            "weight": weight,
            "mirror": mirror,
            "ends": format_step_end(step, spec),
        }
    yield {
        "step": len(spec.strategy.plan) + 1,
        "title": "promotion",
        "weight": 100,
        "mirror": 0,
        "ends": _format_promotion(spec),
    }


def _list_log_steps(spec: Spec) -> Iterator[Plan]:
    *steps, last = _list_steps(spec)
    for one in (*steps, last | {"title": "recommendation", "ends": "immediately"}):
        yield (
            one | {"weight": 0, "mirror": 0} | ({"ends": "immediately"} if one["step"] == 1 else {})
        )


def format_step_end(step: Step, spec: Spec) -> str:
    """Describe the condition that ends a step."""
    if step.analysis is not None:
        return _format_analysis_end(step)
    if backtest := step.backtest:
        most = format_with_days(backtest.max_duration)
        return (
            f"with its result; if inconclusive, or after {most}: {backtest.on_inconclusive}"
            if spec.starts_backtests
            else "immediately, because it has no source; a later result still counts"
        )
    if step.pause is not None:
        rest = step.pause.duration
        return "when a user resumes it" if rest is None else f"after {format_with_days(rest)}"
    if step.approval is not None:
        timeout, then = step.approval.timeout, step.approval.on_timeout
        limit = "" if timeout is None else f"; after {format_with_days(timeout)}: {then}"
        return f"when a user promotes it{limit}"
    return (
        "when a tester signs off"
        if step.preview
        else "when the router confirms the new traffic split"
    )


def _format_analysis_end(step: Step) -> str:
    analysis = step.analysis
    assert analysis is not None
    least = format_with_days(analysis.min_duration)
    most = format_with_days(analysis.max_duration)
    soonest = f", after at least {least}" if analysis.min_duration else ""
    verb = "is" if len(analysis.gates) == 1 else "are"
    proven = f"when {', '.join(analysis.gates)} {verb} Safe{soonest}"
    return f"{proven}; if inconclusive after {most}: {analysis.on_inconclusive}"


def _format_promotion(spec: Spec) -> str:
    if not spec.rollback.bake:
        return "immediately, because there is no bake period"
    bake = format_with_days(spec.rollback.bake)
    return f"after a bake period of {bake}, in which the previous revision stays loaded"


def _gate_to_dict(gate: Gate, own: set[str], spec: Spec) -> Plan:
    awaited = [
        number
        for number, step in enumerate(spec.strategy.plan, start=1)
        if step.analysis is not None and gate.name in step.analysis.gates
    ]
    return {
        "name": gate.name,
        "role": gate.role.value,
        "metric": gate.metric.value,
        "comparison": gate.comparison.value,
        "margin": gate.margin,
        "tolerance": gate.tolerance,
        "maxBurst": fill_gate(gate).max_burst,
        "detectLateHarm": bool(fill_gate(gate).detect_late_harm),
        "minSamples": gate.min_samples,
        **_describe_hypotheses(gate),
        "requestsNeeded": _count_requests(gate)
        if awaited or gate.role is GateRole.OBJECTIVE
        else None,
        "alpha": gate.alpha,
        "alphaSafe": gate.alpha_safe,
        "awaitedIn": awaited,
        "from": _gate_origin(gate, own, spec),
    }


def _describe_hypotheses(gate: Gate) -> Plan:
    only_pauses = gate.metric is Metric.PREDICTED_TOTAL
    return {
        "harmIf": describe_harm(gate),
        "safeIf": describe_safety(gate),
        "tradeOffIf": None if only_pauses else describe_trade_off(gate) or None,
        "onHarm": (OnHarm.PAUSE if only_pauses else gate.on_harm or OnHarm.ROLLBACK).value,
    }


def _count_requests(gate: Gate) -> int | None:
    """Return the requests without a failure that the proof for bursts needs, if there is one."""
    requests = simulate_requests(gate) if needs_burst_proof(gate) else inf
    return None if requests == inf else round(float(f"{requests:.2g}"))


def _describe_segments(gate: Gate, model: PlannedModel) -> Plan:
    """Describe a gate's segments. `by` is None if the candidate's package sets the columns."""
    if not supports_segments(gate):
        return {}
    by = None if gate.by is None else list(gate.by)
    has_segments = model.may_have_segments if by is None else bool(by)
    return {"by": by, "bySegment": describe_segment_limits(gate) if has_segments else ""}


def _gate_origin(gate: Gate, own: set[str], spec: Spec) -> str:
    if gate.name in own:
        return "file"
    added = (
        build_log_quality_gates(spec.model_copy(update={"gates": ()})) if spec.is_external else ()
    )
    steps = (step.analysis for step in spec.strategy.steps if step.name == QUALITY_STEP)
    is_quality = gate.alpha == ALPHA and any(one and gate.name in one.gates for one in steps)
    return "strategy" if is_quality or gate in {*DEFAULTS, *added} else "template"


def format_strategy(one: Plan) -> str:
    """Name the strategy of a plan, and where its steps come from."""
    return f"{one['strategy']}; {_format_steps_origin(one)}"


def list_notes(one: Plan) -> list[str]:
    """Return each gate's hypotheses and forecast, the risk of a false rollback, and warnings."""
    return [
        *_format_gate_notes(one),
        *_format_builtin_notes(one),
        _format_error_rates(one),
        *_format_view_notes(one),
        *list_storage_notes(one["storage"]),
        *list_warnings(one),
        *(["Routes to a verdict, fastest first:"] if one["routes"] else []),
        *(f"  - {format_route(route)}" for route in one["routes"]),
    ]


def list_warnings(one: Plan) -> list[str]:
    """Return the verdicts that are out of reach, each with what to change."""
    forecasts = (gate["forecast"] for gate in one["gates"] if gate["forecast"])
    return [warning for forecast in forecasts for warning in forecast["warnings"]]


def _format_view_notes(one: Plan) -> Iterator[str]:
    if added := [name for name in one["builtinGatesWithViews"] if name not in one["builtinGates"]]:
        yield (
            f"A model with feature views also gets the built-in guardrail {', '.join(added)}, and"
            f" the guardrails then total {one['totalGuardrailAlphaWithViews']:.2%}."
        )


def _format_gate_notes(one: Plan) -> Iterator[str]:
    for gate in one["gates"]:
        yield f"{gate['name']}: {_format_harm(gate)}; Safe if it {gate['safeIf']}."
        if gate["tradeOffIf"]:
            yield f"  It pauses as a trade-off if the candidate {gate['tradeOffIf']}."
        if gate.get("bySegment"):
            columns = ", ".join(gate["by"] or ["the package's `slices` and `protected` columns"])
            yield f"  By {columns}: {gate['bySegment']}."
        yield from _format_needs(gate)
    limits = (f"{g['name']} {g['maxBurst']}" for g in one["gates"] if g["maxBurst"])
    if bursts := ", ".join(limits):
        yield f"Largest burst of failures that each gate allows for (maxBurst): {bursts}."


def _format_harm(gate: Plan) -> str:
    result = "Pause" if gate["onHarm"] == OnHarm.PAUSE else "Harm"
    return f"{result} if the candidate {gate['harmIf']}"


def _format_needs(gate: Plan) -> Iterator[str]:
    if requests := gate["requestsNeeded"]:
        yield (
            f"  To rule out bursts, the candidate needs about {requests:,} requests in total, and"
            " more if some are bad (confirmBursts)."
        )
    if needed := gate["labelsNeeded"]:
        counts = ", and ".join(map(format_estimate, needed))
        unit = " positives" if MEASURES[gate["metric"]].only_positives else ""
        least = f"{gate['minSamples']:,}{unit}"
        yield f"  An equally good model needs {counts}. A better one needs at least {least}."
        if gate.get("by"):
            yield f"  This includes the segments, assuming {SEGMENTS} equal ones per column."
        yield f"  {format_assumptions(gate['forecast'])}"


def _format_builtin_notes(one: Plan) -> Iterator[str]:
    if one["objective"]:
        yield f"The model's objective: {one['objective']}."
    if not one["builtinGates"]:
        return
    yield f"Built-in guardrails: {', '.join(one['builtinGates'])}."
    if problem := one["packageProblem"]:
        yield f"  The model's objective can change these, but its package was not read: {problem}."
    else:
        yield from (
            f"  {gate['name']}: {_format_harm(gate)}." for gate in one["builtinGateDetails"]
        )


def _format_error_rates(one: Plan) -> str:
    total, budget = one["totalGuardrailAlpha"], one["guardrailAlphaBudget"]
    by_objective = one["objectiveAlpha"]
    also = f", and at most {by_objective:.2%} from Objective gates" if by_objective else ""
    verb = "rejecting" if one.get("logOnly") else "rolling back"
    return (
        f"The probability of {verb} a healthy candidate is at most {total:.2%} from"
        f" guardrails (the limit is {budget:.0%}){also}."
    )


def _format_steps_origin(one: Plan) -> str:
    if one["filled"]:
        return "the file specifies no steps, so these are the strategy's defaults"
    return (
        "a new model receives all traffic at once, without checks"
        if one["strategy"] == StrategyType.IMMEDIATE
        else "the steps come from the file"
    )
