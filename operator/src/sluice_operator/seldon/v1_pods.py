"""Seldon Core 1: what of a predictor's Pods is not left to Seldon. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any

from sluice_kube.interface import Plain

from sluice_operator.seldon.target import DeploymentTarget, LedgerToken
from sluice_operator.seldon.v1_workloads import CONTAINER

Item = Mapping[str, Any]

METRICS_PORT: Item = {"name": "metrics", "containerPort": 6000, "protocol": "TCP"}
"""The one that Seldon gives to the first predictor. It numbers them by the order of predictors:
without one that is named, every Pod would be started anew when the candidate becomes stable."""
ANNOTATIONS: Item = {"sluice.dev/metrics-port": str(METRICS_PORT["containerPort"])}
"""Tells Prometheus that port: Seldon has the server listen there, but drops it from `ports`."""
SPOOL: Item = {"name": "sluice-spool", "mountPath": "/var/lib/sluice/spool"}
"""A volume, so that answers which the ledger does not have yet outlive a container that crashes."""
TOKEN: Item = {"name": "sluice-ledger-token", "mountPath": "/etc/sluice/ledger", "readOnly": True}
TOKEN_VARIABLE: Item = {"name": "SLUICE_LEDGER_TOKEN_FILE", "value": "/etc/sluice/ledger/token"}
VOLUME_NAMES = frozenset({SPOOL["name"], TOKEN["name"]})


def render_pod_spec(target: DeploymentTarget, present: Item) -> Plain:
    """The model server's container and its volumes.

    What others have added stays; a token or a spool of theirs takes the place of ours.
    """
    containers = present.get("containers") or ()
    model: Item = next((one for one in containers if one.get("name") == CONTAINER), {})
    mounts, volumes = _drop_ours(model.get("volumeMounts")), _drop_ours(present.get("volumes"))
    taken = {one.get("mountPath") for one in mounts}
    has_token = TOKEN["mountPath"] in taken
    variables = [one for one in model.get("env") or () if has_token or one != TOKEN_VARIABLE]
    has_token |= any(one["name"].startswith("SLUICE_LEDGER_TOKEN") for one in variables)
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
    """Optional: without the Secret the model answers, and spools its records until it is made."""
    items = [{"key": token.key, "path": "token"}]
    secret = {"secretName": token.secret, "items": items, "optional": True}
    return {"name": TOKEN["name"], "secret": secret}
