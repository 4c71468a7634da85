"""The operator's RBAC permissions, and a check for missing ones.

PERMISSIONS is the complete table. The roles in `manifests/` are generated from it, and the operator
checks each entry at startup. Creation uses server-side apply, so it needs both `create` and
`patch`. `tests/apiserver/test_operator_rights.py` compares the table with the requests that an
operator makes. Namespaces with a gateway also need `build_gateway_rules`, those with streams
`build_stream_rules`, and those with the Kubernetes backend `build_server_rules`.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby

from sluice_core.controller.permission import Permission
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    AUTOSCALER,
    CLUSTER_GATE_TEMPLATE,
    CONFIG_MAP,
    CRD,
    DEPLOYMENT,
    DISRUPTION_BUDGET,
    EVENT,
    GATE_TEMPLATE,
    GOVERNANCE_POLICY,
    LEASE,
    MANAGED_BY,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    NAMESPACE,
    POD,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    SECRET,
    SELDON_DEPLOYMENT,
    SELDON_EXPERIMENT,
    SELDON_MODEL,
    SELDON_SERVER,
    SERVICE,
    STATEFUL_SET,
    VIRTUAL_SERVICE,
    VOLUME_CLAIM,
    Kind,
)

ROLE_NAME = "sluice-operator"
GATEWAY_SECRET = "sluice-gateway-config"  # noqa: S105 - a name
POD_TEMPLATE = Kind(group="", version="v1", kind="PodTemplate", plural="podtemplates")
STREAM_TEMPLATE = "sluice-streams"
SERVER_TEMPLATE = "sluice-model-server"
VERDICT_SECRET = "sluice-verdict-tokens"  # noqa: S105 - a name
REPLICA_SET = Kind(group="apps", version="v1", kind="ReplicaSet", plural="replicasets")
CANARY = Kind(group="flagger.app", version="v1beta1", kind="Canary", plural="canaries")
SERVER_KINDS = (SERVICE, CONFIG_MAP, DEPLOYMENT, DISRUPTION_BUDGET)
"""The kinds that only the Kubernetes backend writes."""


WATCH = ("list", "watch")
READ = ("get", *WATCH)
MANAGE = (*READ, "create", "patch", "update", "delete")
PERMISSIONS: tuple[Permission, ...] = (
    Permission(kind=MODEL_DEPLOYMENT, verbs=(*READ, "patch")),
    Permission(kind=MODEL_DEPLOYMENT, subresource="status", verbs=("update",)),
    # OwnerReferencesPermissionEnforcement requires this for owners that block deletion
    Permission(kind=MODEL_DEPLOYMENT, subresource="finalizers", verbs=("update",)),
    Permission(kind=ROLLOUT_RUN, verbs=("get", "create", "patch", "delete")),
    Permission(kind=ROLLOUT_RUN, subresource="status", verbs=("update",)),
    Permission(kind=ROLLOUT_ACTION, verbs=READ),
    Permission(kind=ROLLOUT_ACTION, subresource="status", verbs=("update",)),
    Permission(kind=GATE_TEMPLATE, verbs=WATCH),
    Permission(kind=MODEL_MONITOR, verbs=READ),
    Permission(kind=MODEL_APPROVAL, verbs=WATCH),
    Permission(kind=MODEL_ATTESTATION, verbs=WATCH),
    Permission(kind=SELDON_MODEL, verbs=MANAGE),
    Permission(kind=SELDON_EXPERIMENT, verbs=MANAGE),
    Permission(kind=SELDON_SERVER, verbs=MANAGE),
    Permission(kind=SELDON_DEPLOYMENT, verbs=MANAGE),
    Permission(kind=VIRTUAL_SERVICE, verbs=WATCH),
    Permission(kind=AUTOSCALER, verbs=MANAGE),
    Permission(kind=STATEFUL_SET, verbs=WATCH),
    # Seldon leaves the volumes of a deleted Server behind
    Permission(kind=VOLUME_CLAIM, verbs=("list", "delete")),
    # only an event reports that a quota rejected a Pod
    Permission(kind=EVENT, verbs=("create", "patch", "list")),
    Permission(kind=LEASE, verbs=("get", "create", "patch", "update"), lease_only=True),
    Permission(kind=CLUSTER_GATE_TEMPLATE, verbs=WATCH),
    Permission(kind=GOVERNANCE_POLICY, verbs=WATCH),
    # kopf watches both to discover kinds and namespaces
    Permission(kind=CRD, verbs=WATCH),
    Permission(kind=NAMESPACE, verbs=WATCH),
)


def missing_permissions(
    cluster: KubernetesApi, namespaces: Iterable[str] = (), lease_namespace: str = "sluice"
) -> tuple[str, ...]:
    """Return a message for each missing permission, using one access review per verb.

    Raises:
        ClusterError: The API server did not respond.
    """
    watched = tuple(namespaces)
    return tuple(
        _format_missing(permission, verb, namespace)
        for permission in PERMISSIONS
        for namespace in _namespaces(permission, watched, lease_namespace)
        for verb in permission.verbs
        if not cluster.allowed(verb, permission.kind, namespace, permission.subresource)
    )


def cluster_role() -> Plain:
    """Return the ClusterRole, to bind cluster-wide or in each watched namespace."""
    return _role("ClusterRole", (p for p in PERMISSIONS if not p.lease_only))


def lease_role(namespace: str = "sluice") -> Plain:
    """Return the Role for the operator's own namespace."""
    role = _role("Role", (p for p in PERMISSIONS if p.lease_only))
    role["metadata"]["namespace"] = namespace
    return role


def build_gateway_rules() -> list[Plain]:
    """Return the rules for a gateway namespace, other than for reading token Secrets."""
    secrets, pods = build_rules(
        (
            Permission(kind=SECRET, verbs=("get", "create", "patch", "update")),
            Permission(kind=POD, verbs=("list", "patch")),
        )
    )
    return [secrets | {"resourceNames": [GATEWAY_SECRET]}, pods]


def build_stream_rules() -> list[Plain]:
    """Return the rules for a namespace whose deployments may have `spec.stream`."""
    templates, *others = build_rules(
        (
            Permission(kind=POD_TEMPLATE, verbs=("get",)),
            Permission(kind=DEPLOYMENT, verbs=("get", "create", "patch", "delete")),
            Permission(kind=POD, verbs=("list",)),
        )
    )
    return [templates | {"resourceNames": [STREAM_TEMPLATE]}, *others]


def build_server_rules() -> list[Plain]:
    """Return the rules for a namespace with the Kubernetes backend."""
    written = (Permission(kind=kind, verbs=MANAGE) for kind in SERVER_KINDS)
    watched = (Permission(kind=kind, verbs=WATCH) for kind in (POD_TEMPLATE, POD))
    return list(build_rules((*written, *watched)))


def build_verdict_rules() -> list[Plain]:
    """Return the rules for a namespace whose verdicts the operator serves."""
    kinds = SECRET, DEPLOYMENT, REPLICA_SET, CANARY
    secrets, *others = build_rules(Permission(kind=kind, verbs=("get",)) for kind in kinds)
    return [secrets | {"resourceNames": [VERDICT_SECRET]}, *others]


def _namespaces(permission: Permission, watched: tuple[str, ...], own: str) -> tuple[str, ...]:
    """Return the namespaces that need a permission. An empty name means cluster-wide."""
    if permission.lease_only:
        return (own,)
    return watched if watched and permission.kind.namespaced else ("",)


def _format_missing(permission: Permission, verb: str, namespace: str) -> str:
    kind = permission.kind
    resource = "/".join(
        filter(None, (".".join(filter(None, (kind.plural, kind.group))), permission.subresource))
    )
    where = f" in namespace {namespace}" if namespace else ""
    role = "Role" if permission.lease_only else "ClusterRole"
    return f"cannot {verb} {resource}{where}; add it to the {role} {ROLE_NAME}"


def _role(kind: str, permissions: Iterable[Permission]) -> Plain:
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": kind,
        "metadata": {"name": ROLE_NAME, "labels": dict(MANAGED_BY)},
        "rules": list(build_rules(permissions)),
    }


def build_rules(permissions: Iterable[Permission]) -> Iterator[Plain]:
    """Yield RBAC rules, merging adjacent permissions with the same API group and verbs."""
    for (group, verbs), same in groupby(permissions, key=lambda p: (p.kind.group, p.verbs)):
        yield {
            "apiGroups": [group],
            "resources": [permission.resource for permission in same],
            "verbs": sorted(verbs),
        }
