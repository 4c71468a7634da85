"""Selects the Kubernetes objects to back up, and reads them with pagination."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from sluice_core.api.access import TokenSource
from sluice_core.api.governance import PolicySpec
from sluice_core.controller.metadata import is_deleted, is_restoring
from sluice_kube.client import KubernetesClient, build_path
from sluice_kube.error_response import RequestInfo, error_from_response
from sluice_kube.errors import KindNotInstalledError, NotFoundError
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    ROLLOUT_RUN,
    SECRET,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
)

from sluice.services.backup.errors import BackupError

RECORDS: Final = (ROLLOUT_RUN, INCIDENT, TRAINING_RUN)
"""Kinds that belong to a ModelDeployment. ModelMonitors and Seldon's objects are recreated.

RolloutActions are omitted because they would run again. Their results are in the RolloutRun.
"""
GOVERNANCE: Final = (GOVERNANCE_POLICY, MODEL_ATTESTATION, MODEL_APPROVAL)
KINDS: Final = {
    kind.kind: kind
    for kind in (
        MODEL_DEPLOYMENT,
        GATE_TEMPLATE,
        CLUSTER_GATE_TEMPLATE,
        SECRET,
        *RECORDS,
        *GOVERNANCE,
    )
}
PAGE_SIZE: Final = 25
"""Pages are small because one RolloutRun can approach a megabyte."""
ROLE: Final = "the chart grants it to the Jobs sluice-backup and sluice-restore"


def read_objects(cluster: KubernetesClient, namespaces: Sequence[str]) -> Iterator[Plain]:
    """Yield the objects to back up, owners first, from the given namespaces or from all.

    Raises:
        BackupError: A restore is in progress.
        ClusterError: An object cannot be read.
    """
    places = tuple(dict.fromkeys(namespaces)) or ("",)
    secrets: set[tuple[str, str]] = set()
    yield from _read_governance(cluster, places)
    for body in _list(cluster, MODEL_DEPLOYMENT, places):
        if is_restoring(body):
            raise BackupError(
                f"ModelDeployment {format_name(body)} is being restored",
                hint="finish the restore first",
                code="RestoreInProgress",
            )
        if (tokens := body["spec"].get("access", {}).get("tokens")) is not None:
            secrets.add((namespace_of(body), TokenSource.model_validate(tokens).secret_name))
        yield body
    found = (cluster.get(SECRET, *key) for key in sorted(secrets))
    yield from (dict(secret) for secret in found if secret is not None)
    yield from _list(cluster, CLUSTER_GATE_TEMPLATE, ("",))
    for kind in (GATE_TEMPLATE, *RECORDS):
        yield from _list(cluster, kind, places)


def _read_governance(cluster: KubernetesClient, places: Sequence[str]) -> Iterator[Plain]:
    """Yield the policies that govern the namespaces, then their attestations and approvals."""
    # A cluster that is backed up before its upgrade lacks the CRDs.
    with suppress(KindNotInstalledError, NotFoundError):
        for body in _list(cluster, GOVERNANCE_POLICY, ("",)):
            if any(not place or governs(body, place) for place in places):
                yield body
        for kind in (MODEL_ATTESTATION, MODEL_APPROVAL):
            yield from _list(cluster, kind, places)


def governs(policy: Object, namespace: str) -> bool:
    """Return whether a GovernancePolicy matches a namespace."""
    return PolicySpec(namespaces=policy["spec"]["namespaces"]).matches(namespace)


def format_name(body: Object) -> str:
    """Return `NAMESPACE/NAME`, or only the name for a cluster-scoped object."""
    return "/".join(filter(None, (namespace_of(body), name_of(body))))


def send(
    cluster: KubernetesClient,
    request: RequestInfo,
    query: Mapping[str, str],
    body: Plain | None = None,
) -> Plain:
    """Send a GET, or a POST if there is a body, with parameters that the client does not expose."""
    method = "GET" if body is None else "POST"
    answer = cluster.request(method, build_path(request), query=query, body=body)
    if answer.code >= HTTPStatus.MULTIPLE_CHOICES:
        raise error_from_response(request, answer.code, answer.headers, answer.body, ROLE)
    return dict(json.loads(answer.body))


def _list(cluster: KubernetesClient, kind: Kind, namespaces: Sequence[str]) -> Iterator[Plain]:
    """Yield objects in name order, so that a RolloutRun precedes its pages."""
    for namespace in namespaces:
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        query = {"limit": str(PAGE_SIZE)}
        while True:
            page = send(cluster, request, query)
            yield from (body for body in page["items"] if not is_deleted(body))
            if not page["metadata"].get("continue"):
                break
            query["continue"] = page["metadata"]["continue"]
