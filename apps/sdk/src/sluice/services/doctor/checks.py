"""Runs the checks of a cluster in order. `CHECKS` lists all of them."""

from collections.abc import Callable, Collection, Mapping

from sluice.services.doctor import (
    backends,
    cluster,
    controllers,
    crds,
    front,
    policies,
    prometheus,
    release,
    services,
    workloads,
)
from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Doctor
from sluice.services.doctor.result import CheckResult, CheckStatus

CHECKS: Mapping[Group, Callable[[Doctor], None]] = {
    Group.CLUSTER: cluster.check_cluster,
    Group.KINDS: crds.check_crds,
    Group.RELEASE: workloads.check_release,
    Group.VERSIONS: release.check_versions,
    Group.RIGHTS: controllers.check_rights,
    Group.STORAGE: release.check_storage,
    Group.SELDON: backends.check_backends,
    Group.PROMETHEUS: prometheus.check_prometheus,
    Group.LEDGER: services.check_ledger,
    Group.MLFLOW: services.check_mlflow,
    Group.KFP: services.check_kubeflow,
    Group.OPERATOR: controllers.check_operator,
    Group.GOVERNANCE: policies.check_governance,
    Group.GATEWAY: policies.check_gateway,
    Group.MONITOR: controllers.check_monitor,
    Group.STREAMS: policies.check_streams,
    Group.FRONT: front.check_front,
}


def run_checks(doctor: Doctor, groups: Collection[Group] = ()) -> tuple[CheckResult, ...]:
    """Run the given groups of checks, or all. Skip them if the API server is unavailable."""
    (server,) = doctor.run(Group.CLUSTER, cluster.check_server)
    asked = [group for group in CHECKS if not groups or group in groups]
    if server.status is CheckStatus.FAILURE and not doctor.version_response.fine:
        why = f"skipped, because the API server at {server.object} did not report its version"
        others = (group for group in asked if group is not Group.CLUSTER)
        skipped = (CheckResult(one, f"all of {one}", CheckStatus.NOT_ASKED, why) for one in others)
        return (server, *skipped)
    return tuple(result for group in asked for result in doctor.run(group, CHECKS[group]))
