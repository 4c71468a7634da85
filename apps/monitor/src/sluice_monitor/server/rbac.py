"""The monitor's RBAC permissions. The chart's roles and `sluice doctor` read these tables.

Objects are created with server-side apply, so `create` also requires `patch`.
"""

from typing import Final

from sluice_core.controller.permission import Permission
from sluice_kube.resources import (
    CRON_JOB,
    INCIDENT,
    JOB,
    LEASE,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    POD,
    TRAINING_RUN,
)

_MANAGE: Final = ("get", "list", "create", "patch", "delete")
PERMISSIONS: Final = (
    Permission(kind=MODEL_DEPLOYMENT, verbs=("get", "list")),
    Permission(kind=MODEL_MONITOR, verbs=("create", "patch", "delete")),
    Permission(kind=INCIDENT, verbs=_MANAGE),
    Permission(kind=TRAINING_RUN, verbs=(*_MANAGE, "update")),
    Permission(kind=MODEL_MONITOR, subresource="status", verbs=("update",)),
    Permission(kind=INCIDENT, subresource="status", verbs=("update",)),
    Permission(kind=TRAINING_RUN, subresource="status", verbs=("update",)),
    Permission(kind=LEASE, verbs=("get", "create", "patch", "update"), lease_only=True),
)
RETRAINING_PERMISSIONS: Final = (
    Permission(kind=CRON_JOB, verbs=("get",)),
    Permission(kind=JOB, verbs=("get", "create", "patch")),
    Permission(kind=POD, verbs=("list",)),
)
"""Granted only in named namespaces, because a Job can read every Secret in its namespace."""
