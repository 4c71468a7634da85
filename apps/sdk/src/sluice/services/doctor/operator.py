"""Checks that the operator has a leader, and finds ModelDeployments with problems."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from sluice_core.text import format_count
from sluice_kube.resources import LEASE, MODEL_DEPLOYMENT

from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation, Listed, OperatorSettings
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory
from sluice.services.messages.durations import format_seconds

RESULT = ResultFactory(Group.OPERATOR)
LEASE_EXPIRED = timedelta(seconds=60)
"""Four times the Lease duration, to allow for clock skew between nodes."""
PROBLEM_CONDITIONS = {
    "Stalled": "True",
    "MetricsAvailable": "False",
    "TrafficVerified": "False",
    "ScalingLimited": "True",
}
"""The status of each condition that indicates a problem."""
TRANSIENT_CONDITIONS = frozenset({"MetricsAvailable", "TrafficVerified"})
"""Conditions that are normally False at the start of a rollout, until metrics arrive."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check the operator's leader election, then the deployments."""
    operator = installation.operator
    if isinstance(operator, Unknown):
        yield RESULT.unknown("operator", operator, installation.commands)
    elif operator is None:
        yield RESULT.not_installed("operator", f"release {installation.release} has no operator")
    else:
        namespace, name = operator.setting("lease_namespace"), operator.setting("lease_name")
        lease = installation.one(LEASE.api_version, LEASE.plural, name, namespace)
        yield check_lease(lease, operator, installation)
    yield from check_deployments(installation.list_watched(MODEL_DEPLOYMENT), installation)


def check_lease(
    lease: Plain | Unknown | None,
    operator: OperatorSettings,
    installation: Installation,
    result: ResultFactory = RESULT,
) -> CheckResult:
    """Check that the Lease is held and was renewed recently."""
    subject, logs = (
        f"lease {operator.setting('lease_name')}",
        installation.commands.logs(f"deployment/{operator.name}"),
    )
    if isinstance(lease, Unknown):
        return result.unknown(subject, lease, installation.commands)
    if lease is None:
        return result.failure(
            subject, f"not found, so no {result.group} replica has ever been elected leader", logs
        )
    holder, renewed = lease["spec"].get("holderIdentity"), lease["spec"].get("renewTime")
    if not holder or not renewed:
        return result.failure(
            subject, f"the {result.group} has no leader: the last one released the Lease", logs
        )
    age = installation.version_response.at - datetime.fromisoformat(renewed)
    if age > LEASE_EXPIRED:
        message = (
            f"the {result.group} has no leader: {holder} has not renewed the Lease for"
            f" {format_seconds(age.total_seconds())}"
        )
        return result.failure(subject, message, logs)
    return result.ok(subject, f"held by {holder}")


def check_deployments(found: Listed, installation: Installation) -> Iterator[CheckResult]:
    """Yield a result for each ModelDeployment with a problem, or one OK result."""
    if isinstance(found, Unknown):
        if found.no_kind:
            yield RESULT.not_asked(
                "modeldeployments", "the CRD is not installed", installation.commands.apply_crds()
            )
        else:
            yield RESULT.unknown("modeldeployments", found, installation.commands)
        return
    checked = {installation.qualified_name(one): (one, format_problems(one)) for one in found}
    for name, (one, problems) in checked.items():
        if problems:
            metadata = one["metadata"]
            kind = f"{MODEL_DEPLOYMENT.plural}.{MODEL_DEPLOYMENT.group}"
            step = installation.commands.describe(kind, metadata["name"], metadata["namespace"])
            report = RESULT.warning if _is_minor(one, installation) else RESULT.failure
            yield report(f"modeldeployment {name}", "; ".join(problems), step)
    if not any(problems for _, problems in checked.values()):
        yield RESULT.ok(
            "modeldeployments", f"{format_count(len(found), 'deployment')}, no problems found"
        )


def format_problems(body: Plain) -> tuple[str, ...]:
    """Describe each condition that indicates a problem."""
    return tuple(
        " ".join(
            filter(
                None, (f"{one['type']} is {one['status']}:", one.get("reason"), one.get("message"))
            )
        )
        for one in _problem_conditions(body)
    )


def _problem_conditions(body: Plain) -> list[Plain]:
    conditions = (body.get("status") or {}).get("conditions") or ()
    return [one for one in conditions if PROBLEM_CONDITIONS.get(one["type"]) == one["status"]]


def _is_minor(body: Plain, installation: Installation) -> bool:
    """Return whether all problems only limit scaling, or are normal as a rollout starts."""
    return all(
        one["type"] in TRANSIENT_CONDITIONS and installation.is_new(one.get("lastTransitionTime"))
        for one in _problem_conditions(body)
        if one["type"] != "ScalingLimited"
    )
