"""Checks that the monitor has a leader, has its permissions and covers every deployment."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from sluice_core.controller.permission import Permission
from sluice_core.governance.settings import read_serving_spec
from sluice_core.text import format_count
from sluice_kube.resources import LEASE, MODEL_DEPLOYMENT, MODEL_MONITOR, namespace_of
from sluice_monitor.server.rbac import PERMISSIONS, RETRAINING_PERMISSIONS

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, OperatorSettings
from sluice.services.doctor.operator import check_lease
from sluice.services.doctor.permissions import check_account, list_operator_permissions, review_all
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, CheckStatus, ResultFactory

RESULT = ResultFactory(Group.MONITOR)
OUTDATED = timedelta(minutes=30)
"""Twice the interval at which the monitor refreshes a status."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the monitor's leader election and permissions, then its results."""
    monitor = installation.monitor
    if isinstance(monitor, Unknown):
        yield RESULT.unknown("monitor", monitor, installation.commands)
        return
    if monitor is None:
        message = (
            f"release {installation.release} has no monitor, so drift and decay raise no alerts"
        )
        yield RESULT.not_installed("monitor", message)
        return
    name, namespace = monitor.setting("lease_name"), monitor.setting("lease_namespace")
    lease = installation.one(LEASE.api_version, LEASE.plural, name, namespace)
    yield check_lease(lease, monitor, installation, RESULT)
    yield _check_rights(monitor, PERMISSIONS, installation)
    deployments = installation.list_watched(MODEL_DEPLOYMENT)
    if isinstance(deployments, Unknown):
        yield RESULT.unknown("modeldeployments", deployments, installation.commands)
        return
    yield from _check_retraining(monitor, deployments, installation)
    yield _check_findings(monitor, deployments, installation)


def _check_rights(
    monitor: OperatorSettings, table: tuple[Permission, ...], installation: Installation
) -> CheckResult:
    reviews = review_all(installation, monitor.account, list_operator_permissions(monitor, table))
    return replace(check_account(monitor.account, reviews, installation), group=Group.MONITOR)


def _check_retraining(
    monitor: OperatorSettings, deployments: list[Plain], installation: Installation
) -> Iterator[CheckResult]:
    """Check the Job permissions, which are needed only in namespaces that use retraining."""
    namespaces = {namespace_of(one) for one in deployments if one["spec"].get("retraining")}
    for namespace in sorted(namespaces):
        there = replace(monitor, values={"namespaces": namespace})
        found = _check_rights(there, RETRAINING_PERMISSIONS, installation)
        if found.status is CheckStatus.FAILURE:
            message = (
                f"the monitor {found.message}: add {namespace} to `monitor.retraining.namespaces`"
                " in the operator chart"
            )
            found = replace(found, message=message, next_command=installation.commands.values())
        yield replace(found, object=f"retraining in {namespace}")


def _check_findings(
    monitor: OperatorSettings, deployments: list[Plain], installation: Installation
) -> CheckResult:
    """Return one result for all deployments, because one cause usually affects them all."""
    subject, listed = MODEL_MONITOR.plural, installation.list_watched(MODEL_MONITOR)
    if isinstance(listed, Unknown):
        return RESULT.unknown(subject, listed, installation.commands)
    statuses = {installation.qualified_name(one): one.get("status") or {} for one in listed}
    problems = [
        f"{name}: {problem}"
        for one in deployments
        for name in [installation.qualified_name(one)]
        if (problem := _find_problem(one, statuses.get(name, {}), installation))
    ]
    if problems:
        message = (
            f"{len(problems)} of {format_count(len(deployments), 'deployment')} not checked by the"
            f" monitor; {problems[0]}"
        )
        logs = installation.commands.logs(f"deployment/{monitor.name}")
        return RESULT.warning(subject, message, logs)
    states = Counter(one.get("state", "Waiting") for one in statuses.values())
    counts = ", ".join(f"{count} {state}" for state, count in sorted(states.items()))
    return RESULT.ok(subject, counts or "none yet")


def _find_problem(deployment: Plain, status: Plain, installation: Installation) -> str:
    if not (read_serving_spec(deployment).get("monitor") or {}).get("enabled", True):
        return ""
    if not (checked_at := status.get("checkedAt")):
        is_new = installation.is_new(deployment["metadata"].get("creationTimestamp"))
        return "" if is_new else "the monitor has never reported on it"
    if installation.version_response.at - datetime.fromisoformat(checked_at) > OUTDATED:
        return f"last checked at {checked_at}"
    return str(status.get("message", "Unknown")) if status.get("state") == "Unknown" else ""
