"""Judges a table with the gates of a drafted policy and the built-in guardrails."""

from collections import Counter
from typing import Final

import numpy as np
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.api.v1alpha1 import Gate, Metric
from sluice_core.tally import ModelObjective, Tally

from sluice_judge import policy
from sluice_judge.compare.result import Comparison, build_comparison
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_gate_query, build_hypotheses, fill_gate
from sluice_judge.outcome import GateOutcome, get_proven_concern
from sluice_judge.pairs.rows import is_comparable
from sluice_judge.pairs.update import update_pairs
from sluice_judge.segment_evidence import ColumnEvidence
from sluice_judge.tables import PairTable

_OUTLIER_FACTOR: Final = 20
"""As in a hold-out, an error above this multiple of the mean does not widen the margin further."""


def run_default_gates(
    table: PairTable, objective: ModelObjective, margin: float | None = None
) -> Comparison:
    """Return the verdict of the gates, whatever flaws the rows have. See `compare_table`.

    Raises:
        SpecError: The objective does not fit the predictions.
    """
    metric = policy.choose_quality_metric(objective)
    main = policy.build_main_gate(
        objective, _choose_margin(metric, table) if margin is None else margin
    )
    is_multiclass = objective.goal != policy.AMOUNT and objective.positive is None
    required = (
        *policy.list_weighted_gates(objective, margin),
        main.model_copy(update={"by": tuple(table.segments)}),
        *policy.list_companions(metric, is_multiclass=is_multiclass),
    )
    taken = {gate.metric for gate in required}
    gates = (*required, *(one for one in policy.list_aspects(objective) if one.metric not in taken))
    tallies = table.tally_all(
        (one.metric, build_gate_query(one, objective), _list_columns(one, table)) for one in gates
    )
    outcomes = [
        _judge(fill_gate(one), _list_columns(one, table), tally, is_required=one in required)
        for one, tally in zip(gates, tallies, strict=True)
    ]
    return build_comparison(table, objective, outcomes)


def _choose_margin(metric: Metric, table: PairTable) -> float:
    is_labelled = is_comparable(table.labels)
    if metric not in {Metric.ACCURACY, Metric.MEAN_ABSOLUTE_ERROR} or not is_labelled.any():
        return policy.get_default_margin(metric)
    labels, stable = table.labels[is_labelled], table.predictions[0][is_labelled]
    if metric is Metric.ACCURACY:
        error_rate = float(np.mean(labels != stable))
        commonest = max(Counter(labels.tolist()).values()) / len(labels)
        return policy.choose_accuracy_margin(error_rate, 1 - error_rate - commonest)
    errors = np.nan_to_num(np.abs(labels - stable), posinf=0.0)
    errors = np.minimum(errors, _OUTLIER_FACTOR * errors.mean())
    return policy.choose_error_margin(float(errors.mean()), float(errors.var()))


def _list_columns(gate: Gate, table: PairTable) -> tuple[str, ...]:
    return tuple(table.segments) if gate.metric in LABEL_METRICS and gate.by != () else ()


def _judge(gate: Gate, names: tuple[str, ...], tally: Tally, *, is_required: bool) -> GateOutcome:
    columns = tuple(ColumnEvidence(column=name, is_required=bool(gate.by)) for name in names)
    evidence = update_pairs(build_hypotheses(gate), Evidence(segments=columns), tally, 0.0)
    return GateOutcome(
        gate=gate, evidence=evidence, is_required=is_required, concern=get_proven_concern(evidence)
    )
