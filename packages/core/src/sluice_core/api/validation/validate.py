"""All admission rules, and the functions that validate a spec against them."""

from collections.abc import Iterator

from sluice_core.api.v1alpha1 import Gate, Spec
from sluice_core.api.validation.cross_field import (
    CROSS_FIELD,
    check_family_alpha,
    check_unique_names,
    limit_table_gates,
)
from sluice_core.api.validation.deployment import BACKEND, LIMITS, MODEL, NAME
from sluice_core.api.validation.external import EXTERNAL
from sluice_core.api.validation.gate import GATE
from sluice_core.api.validation.governance import GOVERNANCE
from sluice_core.api.validation.monitor import INCIDENT, MONITOR, check_unique_kpis
from sluice_core.api.validation.retraining import RETRAINING
from sluice_core.api.validation.rule import WITH_GATES, Rule
from sluice_core.api.validation.server import SERVER
from sluice_core.api.validation.serving import (
    ACCESS,
    ANSWERS,
    AUTOSCALING,
    STREAM,
    check_unique_clients,
)
from sluice_core.api.validation.strategy import STEP, STRATEGY
from sluice_core.errors import Problem

DURATION_RULE = Rule(
    name="durations-end",
    at="*",
    cel="duration(self) <= duration('8760h')",
    message="longer than a year; use at most 365d",
    kinds=(*WITH_GATES, "GovernancePolicy"),
)
"""Applies to every duration field. `crd.py` attaches it to them."""
RECORDS = (
    Rule(
        name="run-never-changes",
        kinds=("RolloutRun",),
        at="spec",
        cel="self == oldSelf",
        message="the spec of a RolloutRun is immutable; it records a rollout attempt",
    ),
    Rule(
        name="action-never-changes",
        kinds=("RolloutAction",),
        at="spec",
        cel="self == oldSelf",
        message="the spec of a RolloutAction is immutable; create a new RolloutAction instead",
    ),
)
RULES: tuple[Rule, ...] = (
    *NAME,
    *EXTERNAL,
    *BACKEND,
    *MODEL,
    *SERVER,
    *STRATEGY,
    *STEP,
    *GATE,
    *CROSS_FIELD,
    *LIMITS,
    *MONITOR,
    DURATION_RULE,
    *RECORDS,
    *INCIDENT,
    *RETRAINING,
    *ACCESS,
    *ANSWERS,
    *AUTOSCALING,
    *STREAM,
    *GOVERNANCE,
)


def validate_spec(spec: Spec) -> tuple[Problem, ...]:
    """Return every rule violation. The result is empty for a valid spec."""
    broken = (problem for rule in RULES for problem in find_violations(rule, spec))
    return (
        *_report_duplicates("spec.gates", check_unique_names(spec.gates)),
        *_report_duplicates("spec.monitor.kpis", check_unique_kpis(spec)),
        *_report_duplicates("spec.access.limits.clients", check_unique_clients(spec.access)),
        *broken,
    )


def find_violations(rule: Rule, spec: Spec) -> Iterator[Problem]:
    """Yield one problem for each place where the spec violates the rule."""
    if rule.check is not None:
        yield from (_report_violation(rule, rule.at, message) for message in rule.check(spec))
    yield from _check_gates(rule, spec.gates)


def validate_gates(gates: tuple[Gate, ...]) -> tuple[Problem, ...]:
    """Return the rule violations that the gates of a template cause on their own."""
    broken = (problem for rule in RULES for problem in _check_gates(rule, gates))
    exceeded = (*check_family_alpha(gates), *limit_table_gates(gates))
    return (
        *_report_duplicates("spec.gates", check_unique_names(gates)),
        *broken,
        *(Problem(code="RuleViolation", field="spec.gates", message=one) for one in exceeded),
    )


def _check_gates(rule: Rule, gates: tuple[Gate, ...]) -> Iterator[Problem]:
    for i, gate in enumerate(gates):
        if rule.check_gate is not None and (words := rule.check_gate(gate)):
            field = f"spec.gates[{i}]"
            yield _report_violation(rule, field, f"{field} ({gate.name}){words}")


def _report_violation(rule: Rule, field: str, message: str) -> Problem:
    return Problem(code="RuleViolation", field=field, message=message, rule=rule.name)


def _report_duplicates(field: str, messages: Iterator[str]) -> Iterator[Problem]:
    return (Problem(code="DuplicateName", field=field, message=message) for message in messages)
