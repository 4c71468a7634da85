"""Rules about `spec.outputs` and `spec.fallback`."""

import re
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

from pydantic.alias_generators import to_snake

from sluice_core.api.backends import Capability, format_support
from sluice_core.api.default_gates import SLO
from sluice_core.api.defaults import apply_defaults
from sluice_core.api.fallback import Datatype
from sluice_core.api.gate import MAX_GATES
from sluice_core.api.outputs import OutputAction
from sluice_core.api.v1alpha1 import GateRole, Spec, StrategyType
from sluice_core.api.validation.gate import cel_role
from sluice_core.api.validation.rule import Rule

LITERALS = {
    Datatype.INT64: "-?(0|[1-9][0-9]{0,17})",
    Datatype.FP64: "-?(0|[1-9][0-9]*)([.][0-9]+)?",
    Datatype.BOOL: "true|false",
}
"""Patterns of the valid JSON literals of each datatype."""
_IS_LIKE_SLO = "g.metric == 'ErrorRate' && has(g.comparison) && g.comparison == 'Absolute'"
_GETS_DEFAULT_SLO = (
    "self.strategy.steps.size() == 0 && self.strategy.type != 'ABTest'"
    f" && self.gates.size() < {MAX_GATES}"
    f" && !self.gates.exists(g, g.name == '{SLO.name}' || ({_IS_LIKE_SLO}))"
)


def _build_rule(name: str, at: str, cel: str, message: str, holds: Callable[[Any], bool]) -> Rule:
    """Build a rule. `holds` receives CEL's `self`, and is skipped if that is absent."""

    def check(spec: Spec) -> Iterator[str]:
        value: Any = spec
        for field in at.split(".")[1:]:
            value = None if value is None else getattr(value, to_snake(field))
        if value is not None and not holds(value):
            yield f"{at}: {message}"

    return Rule(name=name, at=at, cel=cel, message=message, check=check)


def _has_thresholds_below_timeout(spec: Spec) -> bool:
    timeout = spec.fallback and spec.fallback.timeout
    return not timeout or all(not gate.threshold or gate.threshold < timeout for gate in spec.gates)


def _detects_overload(spec: Spec) -> bool:
    """Return whether the spec has the Absolute error gate that its fallback requires.

    Template gates are checked after they are merged.
    """
    is_gated = spec.strategy.type is not StrategyType.IMMEDIATE and not spec.strategy.ungated
    if not (spec.fallback and spec.fallback.previous and is_gated) or spec.gate_templates:
        return True
    enforced = (gate for gate in apply_defaults(spec).gates if gate.role is not GateRole.OBSERVE)
    return any((gate.metric, gate.comparison) == (SLO.metric, SLO.comparison) for gate in enforced)


ANSWERS = (
    _build_rule(
        "answers-pass-the-gateway",
        "spec",
        f"{format_support(Capability.GATEWAY)} || !(has(self.outputs) || has(self.fallback))",
        "outputs and fallback require the Sluice gateway, which SeldonV1 does not use; remove them,"
        " or use SeldonV2",
        lambda spec: (
            spec.backend.type.supports(Capability.GATEWAY) or not (spec.outputs or spec.fallback)
        ),
    ),
    _build_rule(
        "output-range-is-in-order",
        "spec.outputs",
        "!has(self.minimum) || !has(self.maximum) || double(self.minimum) <= double(self.maximum)",
        "minimum is greater than maximum; swap them",
        lambda one: None in {one.minimum, one.maximum} or one.minimum <= one.maximum,
    ),
    _build_rule(
        "outputs-are-numbers-or-classes",
        "spec.outputs",
        "!(has(self.minimum) || has(self.maximum))"
        " || !(has(self.minConfidence) || (has(self.classes) && self.classes.size() > 0))",
        "minimum and maximum (regression) cannot be combined with classes or minConfidence"
        " (classification); remove one group",
        lambda one: (
            (one.minimum is None and one.maximum is None)
            or (one.min_confidence is None and not one.classes)
        ),
    ),
    _build_rule(
        "outputs-take-shares",
        "spec.outputs",
        "(!has(self.minConfidence) || double(self.minConfidence) <= 1.0)"
        " && (!has(self.maxRefusedShare) || double(self.maxRefusedShare) <= 1.0)",
        'minConfidence and maxRefusedShare must be at most 1; use a value such as "0.05" for 5%',
        lambda one: max(one.min_confidence or 0, one.max_refused_share or 0) <= 1,
    ),
    _build_rule(
        "replacement-is-used",
        "spec.outputs",
        "!has(self.replacement) || self.action == 'Replace'",
        "replacement has no effect with action: Flag; set action: Replace, or remove replacement",
        lambda one: one.replacement is None or one.action is OutputAction.REPLACE,
    ),
    _build_rule(
        "fallback-has-an-answer",
        "spec.fallback",
        "self.previous || has(self.default)",
        "there is nothing to fall back to; set default, or previous: true",
        lambda one: one.previous or one.default is not None,
    ),
    _build_rule(
        "fallback-timeout-is-in-range",
        "spec.fallback.timeout",
        "duration(self) >= duration('10ms') && duration(self) <= duration('15s')",
        "the timeout must be between 10ms and 15s; use a value such as 250ms",
        lambda timeout: timedelta(milliseconds=10) <= timeout <= timedelta(seconds=15),
    ),
    _build_rule(
        "thresholds-are-below-the-timeout",
        "spec",
        "!has(self.fallback) || !has(self.fallback.timeout) || self.gates.all(g,"
        " !has(g.threshold) || duration(g.threshold) < duration(self.fallback.timeout))",
        "fallback.timeout would end requests before they count as slow; raise it above the"
        " threshold of every gate",
        _has_thresholds_below_timeout,
    ),
    _build_rule(
        "fallback-has-an-absolute-gate",
        "spec",
        "!has(self.fallback) || !self.fallback.previous || self.strategy.type == 'Immediate'"
        f" || self.strategy.ungated || self.gateTemplates.size() > 0 || ({_GETS_DEFAULT_SLO})"
        f" || self.gates.exists(g, {_IS_LIKE_SLO} && {cel_role('g')} != 'Observe')",
        "fallback.previous requires an Absolute error gate, because fallbacks can overload stable"
        " and hide a broken candidate; add a gate such as {name: max-errors, metric: ErrorRate,"
        ' comparison: Absolute, margin: "0.02"}',
        _detects_overload,
    ),
    _build_rule(
        "default-fits-its-datatype",
        "spec.fallback.default",
        " && ".join(
            f"(self.datatype != '{datatype}' || self.value.matches('^({pattern})$'))"
            for datatype, pattern in LITERALS.items()
        ),
        'value does not match datatype; use a value such as "0" (INT64), "0.5" (FP64) or "false"'
        " (BOOL)",
        lambda one: (
            one.datatype not in LITERALS or bool(re.fullmatch(LITERALS[one.datatype], one.value))
        ),
    ),
)
