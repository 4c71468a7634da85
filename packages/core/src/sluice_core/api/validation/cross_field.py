"""Rules across strategy and gates."""

from collections import Counter
from collections.abc import Iterator

from sluice_core.api.defaults import FAMILY_ALPHA, TYPES_WITH_STEPS, sum_guardrail_alpha
from sluice_core.api.gate import MAX_DRIFT_GATES, MAX_SHIFT_GATES, MAX_TOTAL_SEGMENT_COLUMNS
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric, Spec, StrategyType
from sluice_core.api.validation.gate import cel_alpha, cel_is_paired, cel_role
from sluice_core.api.validation.rule import WITH_GATES, Rule

_TOO_LONG = "remove some, because their evidence would not fit in a RolloutRun"
_ROUNDING = 1e-9
"""Rounding tolerance, far below the precision of a decimal field."""


def _format_gate_names(spec: Spec) -> str:
    return ", ".join(sorted(gate.name for gate in spec.gates)) or "none"


def check_unique_names(gates: tuple[Gate, ...]) -> Iterator[str]:
    """Report duplicate gate names. The API server enforces this through list map keys."""
    for name, times in Counter(gate.name for gate in gates).items():
        if times > 1:
            yield f"spec.gates: {times} gates are named {name!r}; give each a unique name"


def _analysis_names_known_gates(spec: Spec) -> Iterator[str]:
    if spec.gate_templates:
        return
    known = {gate.name for gate in spec.gates}
    for i, step in enumerate(spec.strategy.steps):
        for name in step.analysis.gates if step.analysis else ():
            if name not in known:
                yield (
                    f"spec.strategy.steps[{i}].analysis.gates: there is no gate named {name!r};"
                    f" spec.gates has {_format_gate_names(spec)}"
                )


def _experiment_names_a_known_gate(spec: Spec) -> Iterator[str]:
    experiment = spec.strategy.experiment
    if spec.gate_templates or experiment is None:
        return
    if experiment.primary_gate not in {gate.name for gate in spec.gates}:
        yield (
            "spec.strategy.experiment.primaryGate: there is no gate named"
            f" {experiment.primary_gate!r}; spec.gates has {_format_gate_names(spec)}"
        )


def _primary_gate_is_the_objective(spec: Spec) -> Iterator[str]:
    experiment = spec.strategy.experiment
    for i, gate in enumerate(spec.gates if experiment else ()):
        assert experiment is not None
        primary = gate.name == experiment.primary_gate
        if primary and gate.role is not GateRole.OBJECTIVE:
            yield (
                f"spec.gates[{i}] ({gate.name}).role: the primary gate must decide the ABTest; set"
                " role: Objective"
            )
        if not primary and gate.role is GateRole.OBJECTIVE:
            yield (
                f"spec.gates[{i}] ({gate.name}).role: only the primary gate of an ABTest can be an"
                " Objective; use Guardrail or Observe"
            )


def _defaults_add_mirror(spec: Spec) -> bool:
    strategy = spec.strategy
    return not strategy.steps and strategy.type in {StrategyType.SHADOW, StrategyType.BLUE_GREEN}


def _pairs_need_a_mirror(spec: Spec) -> Iterator[str]:
    mirrored = any(step.mirror and step.mirror.percent for step in spec.strategy.steps)
    if mirrored or _defaults_add_mirror(spec) or spec.is_external:
        return
    for i, gate in enumerate(spec.gates):
        if gate.comparison is Comparison.PAIRED:
            yield (
                f"spec.gates[{i}] ({gate.name}): a Paired gate compares both revisions on the same"
                " requests, so it requires a mirror step; add mirror: {percent: 100}"
            )


def _shares_need_a_weight(spec: Spec) -> Iterator[str]:
    strategy = spec.strategy
    weighted = any(step.set_weight for step in strategy.plan)
    if weighted or (strategy.type is StrategyType.CANARY and not strategy.steps):
        return
    for i, gate in enumerate(spec.gates):
        if gate.metric is Metric.SAMPLE_RATIO:
            yield (
                f"spec.gates[{i}] ({gate.name}): a SampleRatio gate checks the traffic split, so it"
                " requires a setWeight step or an experiment; add one, or remove the gate"
            )


def check_family_alpha(gates: tuple[Gate, ...]) -> Iterator[str]:
    """Report if the guardrails exceed their shared alpha budget."""
    total = sum_guardrail_alpha(gates)
    if total > FAMILY_ALPHA + _ROUNDING:
        yield (
            f"spec.gates: the alphas of all Guardrail gates sum to {total:g}, but the false"
            f" rollback probability is limited to {FAMILY_ALPHA}; lower them, or set role: Observe"
            " on some gates"
        )


def _guardrails_share_one_alpha(spec: Spec) -> Iterator[str]:
    yield from check_family_alpha(spec.gates)


def limit_table_gates(gates: tuple[Gate, ...]) -> Iterator[str]:
    """Report if too many gates store a table, or name too many segment columns."""
    yield from _limit_drift_gates(gates)
    yield from _limit_shift_gates(gates)
    yield from _limit_segment_columns(gates)


def _limit_segment_columns(gates: tuple[Gate, ...]) -> Iterator[str]:
    count = sum(len(gate.by or ()) for gate in gates)
    if count > MAX_TOTAL_SEGMENT_COLUMNS:
        yield (
            f"spec.gates: the gates have {count} `by` columns in total, but the maximum is"
            f" {MAX_TOTAL_SEGMENT_COLUMNS}; {_TOO_LONG}"
        )


def _limit_drift_gates(gates: tuple[Gate, ...]) -> Iterator[str]:
    count = sum(gate.metric is Metric.FEATURE_DRIFT for gate in gates)
    if count > MAX_DRIFT_GATES:
        yield (
            f"spec.gates: there are {count} FeatureDrift gates, but the maximum is"
            f" {MAX_DRIFT_GATES}; {_TOO_LONG}"
        )


def _limit_shift_gates(gates: tuple[Gate, ...]) -> Iterator[str]:
    shifts = [gate for gate in gates if gate.metric is Metric.PREDICTION_SHIFT]
    count = sum(gate.comparison is not Comparison.PAIRED for gate in shifts)
    if count > MAX_SHIFT_GATES:
        yield (
            f"spec.gates: there are {count} PredictionShift gates that are not Paired, but the"
            f" maximum is {MAX_SHIFT_GATES}; {_TOO_LONG}"
        )


def _some_gate_is_enforced(spec: Spec) -> Iterator[str]:
    strategy = spec.strategy
    if strategy.type is StrategyType.IMMEDIATE or strategy.ungated or spec.gate_templates:
        return
    if strategy.type in TYPES_WITH_STEPS and not strategy.steps:
        return  # the default gates apply
    if all(gate.role is GateRole.OBSERVE for gate in spec.gates):
        yield (
            "spec.gates: no gate can stop the rollout; add a Guardrail or an Objective, or set"
            " strategy.ungated: true"
        )


_USES_TEMPLATES = "self.gateTemplates.size() > 0"
"""The API server cannot see template gates, so the operator checks specs that use them."""
_MAX_ITEMS = 32
"""The schema's limit for steps, gates, and gates per analysis."""


def _cel_first_index(where: str, of: str) -> str:
    """Return CEL for the index `i` of the first item that satisfies a condition.

    The API server rejects a name taken from `filter`, because it cannot estimate its length. It can
    estimate the length for an item selected by index.
    """
    numbers = ", ".join(map(str, range(_MAX_ITEMS)))
    return f"[{numbers}].filter(i, i < {of}.size() && {where})[0]"


def _cel_first_gate(where: str) -> str:
    return f"self.gates[{_cel_first_index(where, of='self.gates')}].name"


def _cel_first_unknown_gate() -> str:
    steps, known = "self.strategy.steps", "self.gates.exists(g, g.name == n)"
    step = _cel_first_index(
        f"has({steps}[i].analysis) && !{steps}[i].analysis.gates.all(n, {known})", of=steps
    )
    gates = f"{steps}[s].analysis.gates"
    gate = _cel_first_index(f"!self.gates.exists(g, g.name == {gates}[i])", of=gates)
    return f"{steps}[{step}].analysis.gates[[{step}].map(s, {gate})[0]]"


CROSS_FIELD = (
    Rule(
        name="analysis-names-known-gates",
        at="spec",
        cel=f"{_USES_TEMPLATES} || self.strategy.steps.all(s, !has(s.analysis)"
        " || s.analysis.gates.all(n, self.gates.exists(g, g.name == n)))",
        message="strategy.steps: an analysis refers to a gate that is not in spec.gates; correct"
        " the name, or add the gate",
        offender=_cel_first_unknown_gate(),
        check=_analysis_names_known_gates,
    ),
    Rule(
        name="experiment-names-a-known-gate",
        at="spec",
        cel=f"{_USES_TEMPLATES} || !has(self.strategy.experiment)"
        " || self.gates.exists(g, g.name == self.strategy.experiment.primaryGate)",
        message="strategy.experiment.primaryGate: the gate is not in spec.gates; correct the name,"
        " or add the gate",
        offender="self.strategy.experiment.primaryGate",
        check=_experiment_names_a_known_gate,
    ),
    Rule(
        name="primary-gate-is-the-objective",
        at="spec",
        cel="!has(self.strategy.experiment) || self.gates.all(g,"
        f" ({cel_role('g')} == 'Objective') == (g.name == self.strategy.experiment.primaryGate))",
        message="gates: the primary gate of an ABTest must be its only Objective; set role:"
        " Objective on it, and Guardrail or Observe on the others",
        check=_primary_gate_is_the_objective,
    ),
    Rule(
        name="pairs-need-a-mirror",
        at="spec",
        cel=f"self.backend.type == 'External' || !self.gates.exists(g, {cel_is_paired('g')})"
        " || (self.strategy.steps.size() == 0 && self.strategy.type in ['Shadow', 'BlueGreen'])"
        " || self.strategy.steps.exists(s, has(s.mirror) && s.mirror.percent > 0)",
        message="gates: a Paired gate compares both revisions on the same requests, so it requires"
        " a mirror step; add mirror: {percent: 100}",
        offender=_cel_first_gate(cel_is_paired("self.gates[i]")),
        check=_pairs_need_a_mirror,
    ),
    Rule(
        name="shares-need-a-weight",
        at="spec",
        cel="!self.gates.exists(g, g.metric == 'SampleRatio') || has(self.strategy.experiment)"
        " || (self.strategy.steps.size() == 0 && self.strategy.type == 'Canary')"
        " || self.strategy.steps.exists(s, has(s.setWeight))",
        message="gates: a SampleRatio gate checks the traffic split, so it requires a setWeight"
        " step or an experiment; add one, or remove the gate",
        offender=_cel_first_gate("self.gates[i].metric == 'SampleRatio'"),
        check=_shares_need_a_weight,
    ),
    Rule(
        name="guardrails-share-one-alpha",
        at="spec",
        cel=f"self.gates.filter(g, {cel_role('g')} == 'Guardrail'"
        f" && !(has(g.onHarm) && g.onHarm == 'Pause')).map(g, {cel_alpha('g')}).sum()"
        f" <= {FAMILY_ALPHA + _ROUNDING:.9f}",
        message=f"gates: the alphas of all Guardrail gates sum to more than {FAMILY_ALPHA}, the"
        " limit on the false rollback probability; lower them, or set role: Observe on some gates",
        check=_guardrails_share_one_alpha,
        kinds=WITH_GATES,
    ),
    Rule(
        name="few-gates-count-bins",
        at="spec",
        cel=f"self.gates.filter(g, g.metric == 'FeatureDrift').size() <= {MAX_DRIFT_GATES}",
        message=f"gates: more than {MAX_DRIFT_GATES} FeatureDrift gates; {_TOO_LONG}",
        check=lambda spec: _limit_drift_gates(spec.gates),
        kinds=WITH_GATES,
    ),
    Rule(
        name="few-gates-count-classes",
        at="spec",
        cel="self.gates.filter(g, g.metric == 'PredictionShift'"
        f" && !(has(g.comparison) && g.comparison == 'Paired')).size() <= {MAX_SHIFT_GATES}",
        message=f"gates: more than {MAX_SHIFT_GATES} PredictionShift gates that are not Paired;"
        f" {_TOO_LONG}",
        check=lambda spec: _limit_shift_gates(spec.gates),
        kinds=WITH_GATES,
    ),
    Rule(
        name="few-segment-columns",
        at="spec",
        cel=f"self.gates.map(g, has(g.by) ? g.by.size() : 0).sum() <= {MAX_TOTAL_SEGMENT_COLUMNS}",
        message=f"gates: more than {MAX_TOTAL_SEGMENT_COLUMNS} `by` columns in total; {_TOO_LONG}",
        check=lambda spec: _limit_segment_columns(spec.gates),
        kinds=WITH_GATES,
    ),
    Rule(
        name="some-gate-is-enforced",
        at="spec",
        cel=f"{_USES_TEMPLATES} || self.strategy.type == 'Immediate' || self.strategy.ungated"
        " || (self.strategy.steps.size() == 0 && self.strategy.type != 'ABTest')"
        f" || self.gates.exists(g, {cel_role('g')} != 'Observe')",
        message="gates: no gate can stop the rollout; add a Guardrail or an Objective, or set"
        " strategy.ungated: true",
        check=_some_gate_is_enforced,
    ),
    Rule(
        name="ambassador-tries-nothing",
        at="spec",
        cel="self.backend.ingress != 'Ambassador' || (self.model.uri == oldSelf.model.uri"
        " && self.model.digest == oldSelf.model.digest)",
        message="model: the model cannot be changed with Ambassador, which would give an untested"
        " candidate half of the traffic; set backend.ingress: Istio",
    ),
)
