"""All rules of admission, and which of them a spec breaks."""

from collections.abc import Callable, Iterator

from sluice_operator.api.v1alpha1 import Gate, Spec
from sluice_operator.api.validation.access import ACCESS, check_unique_clients
from sluice_operator.api.validation.answers import ANSWERS
from sluice_operator.api.validation.autoscaling import AUTOSCALING
from sluice_operator.api.validation.cross_field import (
    CROSS_FIELD,
    check_family_alpha,
    check_unique_names,
    limit_table_gates,
)
from sluice_operator.api.validation.deployment import BACKEND, DEADLINES, MODEL, NAME
from sluice_operator.api.validation.gate import GATE
from sluice_operator.api.validation.monitor import INCIDENT, MONITOR, check_unique_kpis
from sluice_operator.api.validation.retraining import RETRAINING
from sluice_operator.api.validation.rule import WITH_GATES, Rule
from sluice_operator.api.validation.strategy import STEP, STRATEGY

DURATION_RULE = Rule(
    name="durations-end",
    at="*",
    cel="duration(self) <= duration('8760h')",
    message="a duration of a rollout is at most a year; write at most 8760h",
    kinds=WITH_GATES,
)
"""Holds for every field that is a duration; `crd.py` puts it there."""
RECORDS = (
    Rule(
        name="run-never-changes",
        kinds=("RolloutRun",),
        at="spec",
        cel="self == oldSelf",
        message="a RolloutRun says what was tried; it cannot change afterwards",
    ),
    Rule(
        name="action-never-changes",
        kinds=("RolloutAction",),
        at="spec",
        cel="self == oldSelf",
        message="a RolloutAction says what was asked; create another one to ask for something else",
    ),
)
RULES: tuple[Rule, ...] = (
    *NAME,
    *BACKEND,
    *MODEL,
    *STRATEGY,
    *STEP,
    *GATE,
    *CROSS_FIELD,
    *DEADLINES,
    *MONITOR,
    DURATION_RULE,
    *RECORDS,
    *INCIDENT,
    *RETRAINING,
    *ACCESS,
    *ANSWERS,
    *AUTOSCALING,
)


def validate_spec(spec: Spec) -> tuple[str, ...]:
    """Every broken rule in words; empty for a spec that can be carried out."""
    broken = (problem for rule in RULES for problem in find_violations(rule, spec))
    return (
        *check_unique_names(spec.gates),
        *check_unique_kpis(spec),
        *check_unique_clients(spec.access),
        *broken,
    )


def find_violations(rule: Rule, spec: Spec) -> Iterator[str]:
    """Every place at which a spec breaks one rule, in words."""
    if rule.check is not None:
        yield from rule.check(spec)
    if rule.check_gate is not None:
        yield from _check_gates(rule.check_gate, spec.gates)


def validate_gates(gates: tuple[Gate, ...]) -> tuple[str, ...]:
    """Every rule that the gates of a template break by themselves."""
    checks = (rule.check_gate for rule in RULES if rule.check_gate is not None)
    broken = (problem for check in checks for problem in _check_gates(check, gates))
    return (
        *check_unique_names(gates),
        *broken,
        *check_family_alpha(gates),
        *limit_table_gates(gates),
    )


def _check_gates(check: Callable[[Gate], str], gates: tuple[Gate, ...]) -> Iterator[str]:
    for i, gate in enumerate(gates):
        if words := check(gate):
            yield f"spec.gates[{i}] ({gate.name}){words}"
