"""Which Kubernetes objects a backup holds, and how they are read: a page at a time."""

import json
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Final

from sluice_kube.client import KubernetesClient, build_path
from sluice_kube.error_response import RequestInfo, error_from_response
from sluice_kube.interface import Plain
from sluice_kube.resources import (
    CLUSTER_GATE_TEMPLATE,
    GATE_TEMPLATE,
    INCIDENT,
    MODEL_DEPLOYMENT,
    ROLLOUT_RUN,
    SECRET,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
)
from sluice_operator.api.access import TokenSource
from sluice_operator.controller.metadata import is_deleted, is_restoring

from sluice_cli.backup.errors import BackupError

RECORDS: Final = (ROLLOUT_RUN, INCIDENT, TRAINING_RUN)
"""Kinds that belong to a ModelDeployment.

ModelMonitors and Seldon's objects are made anew. A RolloutAction would be carried out again; what
came of it is in the RolloutRun.
"""
KINDS: Final = {
    kind.kind: kind
    for kind in (MODEL_DEPLOYMENT, GATE_TEMPLATE, CLUSTER_GATE_TEMPLATE, SECRET, *RECORDS)
}
PAGE_SIZE: Final = 25
"""A RolloutRun may have most of a megabyte."""
ROLE: Final = "the chart grants it to the Jobs sluice-backup and sluice-restore"


def read_objects(cluster: KubernetesClient, namespaces: Sequence[str]) -> Iterator[Plain]:
    """Owners before what they own; of all namespaces if none is named.

    Raises:
        BackupError: A restore is under way.
        ClusterError: Something cannot be read.
    """
    places = tuple(dict.fromkeys(namespaces)) or ("",)
    secrets: set[tuple[str, str]] = set()
    for body in _list(cluster, MODEL_DEPLOYMENT, places):
        if is_restoring(body):
            raise BackupError(
                f"ModelDeployment {format_name(body)} is being restored; finish the restore first",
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


def format_name(body: Object) -> str:
    """`NAMESPACE/NAME`, or the name alone."""
    return "/".join(filter(None, (namespace_of(body), name_of(body))))


def send(
    cluster: KubernetesClient,
    request: RequestInfo,
    query: Mapping[str, str],
    body: Plain | None = None,
) -> Plain:
    """A GET, or with a body a POST, with parameters that the client has no method for."""
    method = "GET" if body is None else "POST"
    answer = cluster.request(method, build_path(request), query=query, body=body)
    if answer.code >= HTTPStatus.MULTIPLE_CHOICES:
        raise error_from_response(request, answer.code, answer.headers, answer.body, ROLE)
    return dict(json.loads(answer.body))


def _list(cluster: KubernetesClient, kind: Kind, namespaces: Sequence[str]) -> Iterator[Plain]:
    """In the order of names, so that a RolloutRun comes before its pages."""
    for namespace in namespaces:
        request = RequestInfo(verb="list", kind=kind, namespace=namespace)
        query = {"limit": str(PAGE_SIZE)}
        while True:
            page = send(cluster, request, query)
            yield from (body for body in page["items"] if not is_deleted(body))
            if not page["metadata"].get("continue"):
                break
            query["continue"] = page["metadata"]["continue"]
