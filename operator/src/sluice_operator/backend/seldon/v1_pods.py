"""Renders the Pod settings of a Seldon Core 1 predictor that are not left to Seldon. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_kube.interface import Plain

from sluice_operator.backend.seldon.v1_workloads import CONTAINER
from sluice_operator.backend.target import DeploymentTarget, LedgerToken

Item = Mapping[str, Any]

METRICS_PORT: Item = {"name": "metrics", "containerPort": 6000, "protocol": "TCP"}
"""The metrics port that Seldon assigns to the first predictor.

Seldon numbers ports by predictor order. Without an explicit port, every Pod would restart when the
candidate becomes stable.
"""
ANNOTATIONS: Item = {"sluice.dev/metrics-port": str(METRICS_PORT["containerPort"])}
"""Advertises the metrics port to Prometheus. Seldon uses the port but drops it from `ports`."""
SPOOL: Item = {"name": "sluice-spool", "mountPath": "/var/lib/sluice/spool"}
"""A volume that preserves predictions not yet in the ledger across a container crash."""
TOKEN: Item = {"name": "sluice-ledger-token", "mountPath": "/etc/sluice/ledger", "readOnly": True}
TOKEN_VARIABLE: Item = {"name": "SLUICE_LEDGER_TOKEN_FILE", "value": "/etc/sluice/ledger/token"}
NAMESPACE_VARIABLE = "SLUICE_LEDGER_NAMESPACE"
VOLUME_NAMES = frozenset({SPOOL["name"], TOKEN["name"]})


def render_pod_spec(target: DeploymentTarget, present: Item) -> Plain:
    """Return the model server's container and volumes.

    External additions are kept. An existing token or spool is used instead of Sluice's.
    """
    containers = present.get("containers") or ()
    model: Item = next((one for one in containers if one.get("name") == CONTAINER), {})
    mounts, volumes = _drop_ours(model.get("volumeMounts")), _drop_ours(present.get("volumes"))
    taken = {one.get("mountPath") for one in mounts}
    has_token = TOKEN["mountPath"] in taken
    variables = [one for one in model.get("env") or () if has_token or one != TOKEN_VARIABLE]
    has_token |= any(one["name"].startswith("SLUICE_LEDGER_TOKEN") for one in variables)
    variables = [one for one in variables if one["name"] != NAMESPACE_VARIABLE]
    if target.ledger:
        variables.insert(0, {"name": NAMESPACE_VARIABLE, "value": target.namespace})
    if target.ledger and SPOOL["mountPath"] not in taken:
        mounts.append(SPOOL)
        volumes.append({"name": SPOOL["name"], "emptyDir": {}})
    if target.ledger and target.ledger_token and not has_token:
        variables.append(TOKEN_VARIABLE)
        mounts.append(TOKEN)
        volumes.append(_render_token_volume(target.ledger_token))
    memory = {"memory": target.memory}
    container = {
        "name": CONTAINER,
        "ports": [METRICS_PORT],
        "env": variables or None,
        "volumeMounts": mounts or None,
        **({"resources": {"requests": memory, "limits": memory}} if target.memory else {}),
    }
    others = [one for one in containers if one is not model]
    return {"containers": [container, *others], "volumes": volumes or None}


def _drop_ours(items: Sequence[Item] | None) -> list[Item]:
    return [one for one in items or () if one.get("name") not in VOLUME_NAMES]


def _render_token_volume(token: LedgerToken) -> Item:
    """Return an optional volume. Without the Secret, the model serves and spools its records."""
    items = [{"key": token.key, "path": "token"}]
    secret = {"secretName": token.secret, "items": items, "optional": True}
    return {"name": TOKEN["name"], "secret": secret}
