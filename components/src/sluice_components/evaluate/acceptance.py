"""Checks the acceptance rules. A rule fails if its metric cannot be measured."""

from collections.abc import Mapping

from sluice_components.evaluation_report import RuleResult, format_value
from sluice_components.project.checks import Acceptance


def check_rule(rule: Acceptance, metrics: Mapping[str, float]) -> RuleResult:
    """Check one acceptance rule against the metrics."""
    value = metrics.get(rule.metric)
    missing = f"{rule.metric} cannot be computed because {rule.metric.why_missing}"
    reason = missing if value is None else _explain_limit(rule, value)
    return RuleResult(rule=format_rule(rule), value=value, passed=not reason, reason=reason)


def format_rule(rule: Acceptance) -> str:
    """Format a rule for display, such as `roc_auc >= 0.6`."""
    limits = []
    if rule.minimum is not None:
        limits.append(f"{rule.metric} >= {rule.minimum:.15g}")
    if rule.maximum is not None:
        limits.append(f"{rule.metric} <= {rule.maximum:.15g}")
    return " and ".join(limits)


def _explain_limit(rule: Acceptance, value: float) -> str:
    if rule.minimum is not None and value < rule.minimum:
        return f"{format_value(value)} is below {rule.minimum:.15g}"
    if rule.maximum is not None and value > rule.maximum:
        return f"{format_value(value)} is above {rule.maximum:.15g}"
    return ""
