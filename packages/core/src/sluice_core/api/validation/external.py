"""Rules for log-only mode, in which Sluice neither serves nor routes."""

from collections.abc import Callable

from pydantic.alias_generators import to_snake

from sluice_core.api.metric import DELAYED_METRICS, LABEL_METRICS
from sluice_core.api.v1alpha1 import Comparison, Gate, GateRole, Metric, Spec, StrategyType
from sluice_core.api.validation.gate import cel_is_paired, cel_role
from sluice_core.api.validation.rule import Rule, SectionRules

_EXTERNAL = SectionRules(lambda spec: spec if spec.is_external else None)
_ANY = SectionRules(lambda spec: spec)
_TYPES = ["Shadow", "Canary", "Immediate"]
_DELAYED, _QUALITY = sorted(map(str, DELAYED_METRICS)), sorted(map(str, LABEL_METRICS))
_IMMEDIATE = ["ErrorRate", "PredictionShift"]


def _build(name: str, cel: str, holds: Callable[[Spec], object], message: str) -> Rule:
    return _EXTERNAL.build(
        name=name,
        at="spec",
        cel=f"self.backend.type != 'External' || ({cel})",
        holds=lambda spec, _: bool(holds(spec)),
        message=message,
    )


def _forbid(name: str, fields: str, reason: str) -> Rule:
    """Build a rule against optional fields, given their paths."""
    paths = [one.split(".") for one in fields.split()]
    tests = (
        " && ".join(f"has(self.{'.'.join(path[: end + 1])})" for end in range(len(path)))
        for path in paths
    )
    return _build(
        name,
        f"!({' || '.join(tests)})",
        lambda spec: not any(_is_set(spec, path) for path in paths),
        f"{reason}; remove {', '.join(fields.split())}",
    )


def _is_set(value: object, path: list[str]) -> bool:
    for name in path:
        value = getattr(value, to_snake(name), None)
    return value is not None


def _fits_split(gate: Gate) -> bool:
    if gate.metric is Metric.ERROR_RATE:
        return gate.comparison is Comparison.ABSOLUTE
    return gate.comparison is not Comparison.PAIRED and gate.metric is not Metric.PREDICTION_SHIFT


EXTERNAL = (
    _ANY.build(
        name="external-has-only-a-version",
        at="spec",
        cel="(self.backend.type == 'External')"
        " == (has(self.model.version) && !has(self.model.url) && !has(self.model.image))",
        holds=lambda spec, _: (
            spec.is_external == bool(spec.model.version and not spec.model.is_relayed)
        ),
        message="log-only mode needs both backend.type: External and a model.version without uri,"
        " url or image; set both, or use one of those fields with another backend",
    ),
    _ANY.build(
        name="random-assignment-is-external",
        at="spec.backend",
        cel="!has(self.randomAssignment) || self.type == 'External'",
        holds=lambda spec, _: spec.backend.random_assignment is None or spec.is_external,
        message="randomAssignment applies only to External; remove this field",
    ),
    _build(
        "external-names-its-task",
        "has(self.model.objective)"
        " || (has(self.model.response) && self.model.response.classes.size() > 0)",
        lambda spec: spec.model.objective or (spec.model.response and spec.model.response.classes),
        "the kind of the logged predictions is unknown; list model.response.classes, or set"
        " model.objective.goal: amount",
    ),
    _forbid(
        "external-serves-nothing",
        "access fallback outputs autoscaling stream model.replicas model.secretName",
        "External serves no requests, so these settings belong in your own service",
    ),
    _forbid(
        "external-has-no-inputs",
        "recording retraining monitor.review model.sample",
        "External has neither inputs nor a model package",
    ),
    _forbid(
        "external-reads-no-bodies",
        "model.request model.response.prediction model.response.score model.response.confidence"
        " model.response.threshold",
        "External gets each prediction and score from a log",
    ),
    _build(
        "external-moves-no-traffic",
        f"self.strategy.type in {_TYPES} && !self.strategy.ungated"
        " && self.strategy.steps.all(s, has(s.analysis) || has(s.pause) || has(s.approval))",
        lambda spec: (
            spec.strategy.type in _TYPES
            and not spec.strategy.ungated
            and all(one.analysis or one.pause or one.approval for one in spec.strategy.steps)
        ),
        "External only judges; use a gated Shadow or Canary with analysis, pause and approval"
        " steps, or Immediate to only record a version",
    ),
    _build(
        "external-steps-have-an-analysis",
        "self.strategy.steps.size() == 0 || self.strategy.steps.exists(s, has(s.analysis))",
        lambda spec: not spec.strategy.steps or any(one.analysis for one in spec.strategy.steps),
        "a recommendation needs a verdict; add an analysis step, or remove all steps",
    ),
    _build(
        "external-gates-read-logs",
        f"self.gates.all(g, g.metric in {_DELAYED + _IMMEDIATE}"
        " && (!has(g.by) || g.by.size() == 0))",
        lambda spec: all(g.metric in _DELAYED + _IMMEDIATE and not g.by for g in spec.gates),
        "logs have no inputs, latencies or request counts; remove `by`, and use only ErrorRate and"
        " gates on predictions, labels or events",
    ),
    _build(
        "external-shadow-is-paired",
        "self.strategy.type != 'Shadow'"
        f" || self.gates.all(g, !(g.metric in {_DELAYED}) || {cel_is_paired('g')})",
        lambda spec: (
            spec.strategy.type is not StrategyType.SHADOW
            or all(g.comparison is Comparison.PAIRED for g in spec.gates if g.metric in _DELAYED)
        ),
        "a Shadow compares both versions on the same requests; set comparison: Paired, or use a"
        " Canary if each request reaches one version",
    ),
    _build(
        "external-split-is-random",
        "self.strategy.type != 'Canary'"
        " || (has(self.backend.randomAssignment) && self.backend.randomAssignment)",
        lambda spec: (
            spec.strategy.type is not StrategyType.CANARY or spec.backend.random_assignment
        ),
        "a Canary is only valid if your router assigns versions at random; confirm that with"
        " backend.randomAssignment: true, or use a Shadow",
    ),
    _build(
        "external-split-is-unpaired",
        "self.strategy.type != 'Canary' || self.gates.all(g, g.metric == 'ErrorRate'"
        " ? has(g.comparison) && g.comparison == 'Absolute'"
        f" : g.metric != 'PredictionShift' && !{cel_is_paired('g')})",
        lambda spec: (
            spec.strategy.type is not StrategyType.CANARY or all(map(_fits_split, spec.gates))
        ),
        "with External, Paired gates, PredictionShift and Relative ErrorRate need both versions on"
        " each request; remove them, or use a Shadow",
    ),
    _build(
        "external-split-judges-quality",
        "self.strategy.type != 'Canary' || self.strategy.steps.size() == 0"
        " || self.gateTemplates.size() > 0"
        f" || self.gates.exists(g, g.metric in {_QUALITY} && {cel_role('g')} != 'Observe')",
        lambda spec: (
            spec.strategy.type is not StrategyType.CANARY
            or not spec.strategy.steps
            or spec.gate_templates
            or any(g.metric in _QUALITY and g.role is not GateRole.OBSERVE for g in spec.gates)
        ),
        "an External Canary has no built-in quality guardrail; add an Accuracy or"
        " MeanAbsoluteError gate, or remove all steps",
    ),
)
