"""Rules about `spec.monitor` and about updates to Incidents."""

from collections.abc import Callable, Iterator
from datetime import timedelta

from sluice_core.api.incident import MAX_ACTIONS
from sluice_core.api.monitor import Direction, Monitor, MonitoredKpi
from sluice_core.api.v1alpha1 import Spec
from sluice_core.api.validation.gate import KPI_SPAN, has_valid_span
from sluice_core.api.validation.rule import Rule

ACTION_INDEXES = str(list(range(MAX_ACTIONS)))
"""CEL: every position in an Incident's actions. `lists.range` needs a newer Kubernetes."""


def _build_rule(
    name: str, field: str, cel: str, message: str, holds: Callable[[Monitor], bool]
) -> Rule:
    at = f"spec.monitor.{field}"

    def check(spec: Spec) -> Iterator[str]:
        if spec.monitor is not None and not holds(spec.monitor):
            yield f"{at}: {message}"

    return Rule(name=name, at=at, cel=cel, message=message, check=check)


def _build_kpi_rule(
    name: str, cel: str, message: str, holds: Callable[[MonitoredKpi], bool]
) -> Rule:
    def check(spec: Spec) -> Iterator[str]:
        for i, kpi in enumerate(spec.monitor.kpis if spec.monitor else ()):
            if not holds(kpi):
                yield f"spec.monitor.kpis[{i}] ({kpi.name}): {message}"

    return Rule(name=name, at="spec.monitor.kpis[]", cel=cel, message=message, check=check)


def check_unique_kpis(spec: Spec) -> Iterator[str]:
    """Report duplicate KPI names. The API server enforces this through list map keys."""
    names = [kpi.name for kpi in spec.monitor.kpis] if spec.monitor else []
    for i, name in enumerate(names):
        if name in names[:i]:
            yield (
                f"spec.monitor.kpis[{i}] ({name}): the business metric is listed twice; remove one"
                " entry"
            )


MONITOR = (
    _build_rule(
        "false-alarms-are-allowed",
        "falseAlarmsPerMonth",
        "double(self) > 0.0",
        'the false alarm budget must be greater than 0; use a value such as "0.1"',
        lambda monitor: monitor.false_alarms_per_month > 0,
    ),
    _build_rule(
        "min-drift-is-a-share",
        "minDrift",
        "double(self) < 1.0",
        'the share of rows must be below 1; use a value such as "0.02" for 2%',
        lambda monitor: monitor.min_drift < 1,
    ),
    _build_rule(
        "checks-are-apart",
        "interval",
        "duration(self) >= duration('1s')",
        "the interval is too short; use at least 1s, or remove it",
        lambda monitor: monitor.interval is None or monitor.interval >= timedelta(seconds=1),
    ),
    _build_rule(
        "review-takes-shares",
        "review",
        "double(self.unsure) <= 1.0 && double(self.random) <= 1.0",
        'unsure and random are shares and must be at most 1; use a value such as "0.02" for 2%',
        lambda monitor: (
            not monitor.review or max(monitor.review.unsure, monitor.review.random) <= 1
        ),
    ),
    _build_kpi_rule(
        "monitored-kpi-has-a-span",
        KPI_SPAN,
        "highest must be above lowest and above 0; set both bounds, or neither",
        has_valid_span,
    ),
    _build_kpi_rule(
        "monitored-kpi-can-decline",
        "self.better == 'Lower' || double(self.minChange) < 1.0",
        'minChange is a share of the usual value and must be below 1; use a value such as "0.05"'
        " for 5%",
        lambda kpi: kpi.better is Direction.LOWER or kpi.min_change < 1,
    ),
    Rule(
        name="monitored-kpi-matures",
        at="spec.monitor.kpis[].maturity",
        cel="duration(self) > duration('0s')",
        message="no events would be counted within 0s of a prediction; use a value such as 24h",
    ),
)
INCIDENT = (
    Rule(
        name="incident-keeps-its-subject",
        kinds=("Incident",),
        at="spec",
        cel="self.deployment == oldSelf.deployment && self.number == oldSelf.number"
        " && self.revision == oldSelf.revision",
        message="the deployment, number and revision of an Incident are immutable; you can only"
        " append to actions",
    ),
    Rule(
        name="incident-actions-only-grow",
        kinds=("Incident",),
        at="spec.actions",
        cel="self.size() >= oldSelf.size()"
        f" && {ACTION_INDEXES}.all(i, i >= oldSelf.size() || self[i] == oldSelf[i])",
        message="earlier actions cannot be changed or removed; append a Note instead",
    ),
)
