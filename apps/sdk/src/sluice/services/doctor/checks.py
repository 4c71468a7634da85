"""Runs the checks of a cluster in order. `CHECKS` lists all of them."""

from collections.abc import Callable, Collection, Iterable, Mapping
from types import MappingProxyType

from sluice.services.doctor import (
    api_server,
    crds,
    front,
    gateway,
    governance,
    hosting,
    kubeflow,
    monitor,
    operator,
    permissions,
    prometheus,
    seldon,
    service,
    storage,
    streams,
    versions,
    workloads,
)
from sluice.services.doctor.group import Group
from sluice.services.doctor.installation import Installation
from sluice.services.doctor.result import CheckResult, CheckStatus, ResultFactory

CHECKS: Mapping[Group, Callable[[Installation], Iterable[CheckResult]]] = MappingProxyType(
    {
        Group.CLUSTER: lambda one: (*api_server.check(one), *hosting.check(one)),
        Group.KINDS: crds.check,
        Group.RELEASE: workloads.check,
        Group.VERSIONS: versions.check,
        Group.RIGHTS: permissions.check,
        Group.STORAGE: storage.check,
        Group.SELDON: seldon.check,
        Group.PROMETHEUS: prometheus.check,
        Group.LEDGER: service.check_ledger,
        Group.MLFLOW: service.check_mlflow,
        Group.KFP: kubeflow.check,
        Group.OPERATOR: operator.check,
        Group.GOVERNANCE: governance.check,
        Group.GATEWAY: gateway.check,
        Group.MONITOR: monitor.check,
        Group.STREAMS: streams.check,
        Group.FRONT: front.check,
    }
)


def run_checks(
    installation: Installation, groups: Collection[Group] = ()
) -> tuple[CheckResult, ...]:
    """Run the given groups of checks, or all. Skip them if the API server is unavailable."""
    server = api_server.check_server_version(
        installation.version_response, installation.reader.host, installation.commands
    )
    asked = [group for group in CHECKS if not groups or group in groups]
    if server.status is CheckStatus.FAILURE and not installation.version_response.fine:
        others = (group for group in asked if group is not Group.CLUSTER)
        return (server, *(_skip_group(group, installation) for group in others))
    return tuple(result for group in asked for result in CHECKS[group](installation))


def _skip_group(group: Group, installation: Installation) -> CheckResult:
    why = (
        f"skipped, because the API server at {installation.reader.host} did not report its version"
    )
    return ResultFactory(group).not_asked(f"all of {group}", why)
