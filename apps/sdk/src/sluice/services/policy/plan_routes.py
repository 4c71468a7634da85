"""The routes to a verdict that a plan recommends."""

from collections.abc import Sequence
from math import inf
from typing import Any

from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.v1alpha1 import Gate, Metric, Spec
from sluice_judge.gates import build_hypotheses, can_tally
from sluice_judge.pairs.review_update import estimate_review_labels
from sluice_kube.resources import Object, status_of
from sluice_operator.rollout.batches import needs_requests
from sluice_operator.rollout.concerns import needs_proof
from sluice_operator.simulation.labels_needed import DISAGREEMENTS

from sluice.services.rollouts.routes import (
    LabelNeed,
    Route,
    build_batch_route,
    choose_routes,
)

_DAY = 86_400
_FLAG_DISAGREEMENTS = (0.2, 0.5)
"""The shares of the flagged rows that only one of two similar, or dissimilar, detectors flags."""


def plan_routes(plan: dict[str, Any], spec: Spec, applied: Object) -> list[Route]:
    """Return the routes of a plan, given its deployment if that exists."""
    gates = [one for one in spec.gates if one.metric in LABEL_METRICS and needs_proof(spec, one)]
    if spec.is_external or not gates or not all(map(can_tally, gates)):
        return []
    planned = [one for one in plan["gates"] if spec.gate(one["name"]) in gates]
    counts = (one["labelsNeeded"][0]["labels"] or 0 for one in planned if one["labelsNeeded"])
    need = LabelNeed(
        name=plan["name"],
        labels=max(0, *counts, *(one.min_samples for one in gates)),
        seconds=max(map(_find_seconds, planned)),
        has_own_steps=not plan["filled"],
        has_backtest_step=spec.strategy.backtest is not None,
        backtest=None,
        recorded=status_of(applied).get("recordedLabels", 0),
        has_inputs=spec.recording is not None,
        review=_describe_review(gates) if all(one["awaitedIn"] for one in planned) else "",
        has_package=spec.model.server is None,
    )
    batch = [build_batch_route(need.name, spec.model.uri)] if needs_requests(spec) else []
    return choose_routes(need) + ([] if spec.stream or spec.model.server else batch)


def _find_seconds(gate: dict[str, Any]) -> float:
    forecast = gate["forecast"]
    if not forecast or forecast["isRateAssumed"] or forecast["warnings"]:
        return inf
    return float(gate["labelsNeeded"][-1]["days"] or inf) * _DAY


def _describe_review(gates: Sequence[Gate]) -> str:
    main = [one for one in gates if one.metric is not Metric.CLASS_RECALL]
    if len(main) != 1:
        return ""
    is_detector = main[0].metric is Metric.DETECTION
    shares = _FLAG_DISAGREEMENTS if is_detector else DISAGREEMENTS
    low, high = (estimate_review_labels(build_hypotheses(main[0]), one, 1.0) for one in shares)
    if low is None or not high:
        return ""
    counts = dict.fromkeys(f"{float(f'{one:.2g}'):,.0f}" for one in (low, high))
    more = ", or more for rare groups," if main[0].by or gates[1:] else ""
    return f"about {' to '.join(counts)} {'flagged rows' if is_detector else 'disagreements'}{more}"
