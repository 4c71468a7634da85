"""Checks the operator and the monitor: their leaders, their permissions and their results.

The permissions come from the same tables that the roles are generated from.
"""

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

from sluice_components import rbac
from sluice_core.controller.permission import Permission
from sluice_core.governance.settings import read_serving_spec
from sluice_core.text import format_count
from sluice_kube.resources import LEASE, MODEL_DEPLOYMENT, MODEL_MONITOR
from sluice_monitor.server import rbac as monitor_rbac
from sluice_operator.kube.rbac import PERMISSIONS

from sluice.services.doctor.installation import Doctor, Process, Right
from sluice.services.doctor.reader import Body, NotFoundError, UnknownError
from sluice.services.messages.durations import format_seconds

MAX_SHOWN = 4
"""The maximum number of resources for which a result lists missing permissions."""
LEASE_EXPIRED = timedelta(seconds=60)
"""Four times the Lease duration, to allow for clock skew between nodes."""
OUTDATED = timedelta(minutes=30)
"""Twice the interval at which the monitor refreshes a status."""
PROBLEM_CONDITIONS = {
    "Stalled": "True",
    "MetricsAvailable": "False",
    "TrafficVerified": "False",
    "ScalingLimited": "True",
}
"""The status of each condition that indicates a problem."""
TRANSIENT_CONDITIONS = frozenset({"MetricsAvailable", "TrafficVerified"})
"""Conditions that are normally False at the start of a rollout, until metrics arrive."""


def check_rights(doctor: Doctor) -> None:
    """Check the service accounts of the operator and, if they may deploy, of pipeline Pods."""
    with doctor.check("the operator's rights") as it:
        if operator := doctor.find_process("operator"):
            _check_account(doctor, operator.account, list_rights(operator, PERMISSIONS))
        else:
            it.absent(f"release {doctor.release} has no operator")
    with doctor.check(f"serviceaccount {rbac.SERVICE_ACCOUNT}") as it:
        role = doctor.get("rbac.authorization.k8s.io/v1/roles", rbac.ROLE_NAME)
        account = None
        with suppress(UnknownError):
            account = doctor.get("v1/serviceaccounts", rbac.SERVICE_ACCOUNT)
        if role is None or not account:
            it.absent(f"pipelines are not set up to deploy into {doctor.namespace}")
            return
        rights = [
            Right(verb, group.partition("/")[0], plural, "", doctor.namespace)
            for group, plural, verbs in rbac.PERMISSIONS
            for verb in verbs
        ]
        _check_account(doctor, rbac.SERVICE_ACCOUNT, rights)


def list_rights(process: Process, table: Iterable[Permission]) -> list[Right]:
    """Expand the operator's or monitor's permission table for its configured namespaces."""

    def list_places(entry: Permission) -> tuple[str, ...]:
        if entry.lease_only:
            return (process.setting("lease_namespace"),)
        return process.namespaces if entry.kind.namespaced and process.namespaces else ("",)

    return [
        Right(verb, entry.kind.group, entry.kind.plural, entry.subresource, place)
        for entry in table
        for place in list_places(entry)
        for verb in entry.verbs
    ]


def _check_account(doctor: Doctor, account: str, rights: list[Right]) -> None:
    """Check that a service account has all its permissions."""
    with doctor.check(f"serviceaccount {account}") as it:
        if missing := _describe_missing(doctor, account, rights):
            it.fail(missing, doctor.upgrade())
        else:
            it.ok(f"has all {len(set(rights))} required permissions")


def _describe_missing(doctor: Doctor, account: str, rights: list[Right]) -> str:
    """Return the verbs that an account is not allowed to use, by resource, or ""."""
    verbs: dict[str, list[str]] = {}
    for right in doctor.list_refused(rights, account):
        within = right.namespace and f" in {right.namespace}"
        verbs.setdefault(right.qualified_name + within, []).append(right.verb)
    lines = [f"{', '.join(names)} {where}" for where, names in verbs.items()]
    if more := len(lines[MAX_SHOWN:]):
        lines[MAX_SHOWN:] = [f"and more on {format_count(more, 'other resource')}"]
    return f"is not allowed to {'; '.join(lines)}" if lines else ""


def _check_lease(doctor: Doctor, process: Process) -> None:
    """Check that the Lease is held and was renewed recently."""
    name, role = process.setting("lease_name"), doctor.group
    with doctor.check(f"lease {name}", doctor.commands.logs(f"deployment/{process.name}")) as it:
        lease = doctor.get(LEASE, name, process.setting("lease_namespace") or None)
        if lease is None:
            return it.fail(f"not found, so no {role} replica has ever been elected leader")
        holder, renewed = lease.find("spec.holderIdentity"), lease.find("spec.renewTime")
        if not holder or not renewed:
            return it.fail(f"the {role} has no leader: the last one released the Lease")
        if (age := doctor.measure_age(renewed)) > LEASE_EXPIRED:
            return it.fail(
                f"the {role} has no leader: {holder} has not renewed the Lease for"
                f" {format_seconds(age.total_seconds())}"
            )
        return it.ok(f"held by {holder}")


def check_operator(doctor: Doctor) -> None:
    """Check the operator's leader election, then the deployments."""
    with doctor.check("operator") as it:
        if operator := doctor.find_process("operator"):
            _check_lease(doctor, operator)
        else:
            it.absent(f"release {doctor.release} has no operator")
    with doctor.check("modeldeployments") as it:
        try:
            found = doctor.list_watched(MODEL_DEPLOYMENT)
        except NotFoundError:
            it.skip("the CRD is not installed", doctor.commands.apply_crds())
            return
        reported = [one for one in found if _report_problems(doctor, one)]
        if not reported:
            it.ok(f"{format_count(len(found), 'deployment')}, no problems found")


def _report_problems(doctor: Doctor, body: Body) -> bool:
    """Record the conditions that indicate a problem, and return whether there are any."""
    problems = [c for c in body.conditions if PROBLEM_CONDITIONS.get(c["type"]) == c["status"]]
    if not problems:
        return False
    texts = (
        " ".join(
            filter(None, (f"{c['type']} is {c['status']}:", c.get("reason"), c.get("message")))
        )
        for c in problems
    )
    # It is only a warning if the problems limit scaling, or are normal as a rollout starts.
    is_minor = all(
        one["type"] in TRANSIENT_CONDITIONS and doctor.is_new(one.get("lastTransitionTime"))
        for one in problems
        if one["type"] != "ScalingLimited"
    )
    it = doctor.about(f"modeldeployment {doctor.qualify(body)}")
    it.fail("; ".join(texts), doctor.describe(MODEL_DEPLOYMENT, body), is_minor=is_minor)
    return True


def check_monitor(doctor: Doctor) -> None:
    """Check the monitor's leader election and permissions, then its results."""
    with doctor.check("monitor") as it:
        if (monitor := doctor.find_process("monitor")) is None:
            it.absent(
                f"release {doctor.release} has no monitor, so drift and decay raise no alerts"
            )
            return
        _check_lease(doctor, monitor)
        _check_account(doctor, monitor.account, list_rights(monitor, monitor_rbac.PERMISSIONS))
        with doctor.check("modeldeployments"):
            deployments = doctor.list_watched(MODEL_DEPLOYMENT)
            retraining = {one.namespace for one in deployments if one.find("spec.retraining")}
            for place in sorted(retraining):
                _check_retraining(doctor, monitor, place)
            _check_findings(doctor, monitor, deployments)


def _check_retraining(doctor: Doctor, monitor: Process, namespace: str) -> None:
    """Check the Job permissions, which are needed only in namespaces that use retraining."""
    there = replace(monitor, values={"namespaces": namespace})
    rights = list_rights(there, monitor_rbac.RETRAINING_PERMISSIONS)
    with doctor.check(f"retraining in {namespace}", doctor.commands.values()) as it:
        if missing := _describe_missing(doctor, monitor.account, rights):
            it.fail(
                f"the monitor {missing}: add {namespace} to `monitor.retraining.namespaces` in the"
                " operator chart"
            )
        else:
            it.ok(f"has all {len(set(rights))} required permissions")


def _check_findings(doctor: Doctor, monitor: Process, deployments: list[Body]) -> None:
    """Record one result for all deployments, because one cause usually affects them all."""
    logs = doctor.commands.logs(f"deployment/{monitor.name}")
    with doctor.check(MODEL_MONITOR.plural, logs) as it:
        reports = {doctor.qualify(one): one for one in doctor.list_watched(MODEL_MONITOR)}
        problems = [
            f"{doctor.qualify(one)}: {problem}"
            for one in deployments
            if (problem := _find_gap(doctor, one, reports.get(doctor.qualify(one), Body())))
        ]
        if problems:
            return it.warn(
                f"{len(problems)} of {format_count(len(deployments), 'deployment')} not checked by"
                f" the monitor; {problems[0]}"
            )
        states = Counter(one.find("status.state", "Waiting") for one in reports.values())
        return it.ok(", ".join(f"{n} {state}" for state, n in sorted(states.items())) or "none yet")


def _find_gap(doctor: Doctor, deployment: Body, report: Body) -> str:
    if not Body(read_serving_spec(deployment)).find("monitor.enabled", default=True):
        return ""
    if not (checked_at := report.find("status.checkedAt")):
        is_new = doctor.is_new(deployment.created)
        return "" if is_new else "the monitor has never reported on it"
    if doctor.measure_age(checked_at) > OUTDATED:
        return f"last checked at {checked_at}"
    is_unknown = report.find("status.state") == "Unknown"
    return str(report.find("status.message", "Unknown")) if is_unknown else ""
