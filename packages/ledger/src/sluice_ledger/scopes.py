"""Which deployments a label or an event counts for.

Deployments that use the same request IDs can answer different questions, so each stored label has a
*scope*: a deployment, `SHARED`, or `UNASSIGNED` until the first prediction of its row arrives.
A deployment's own label takes precedence over a shared one. Labels from before scopes are shared.
An event's scope is `SHARED`, or the names of one or more deployments, separated by spaces.

The request ID already determines the namespace, so a scope can be a deployment's unqualified name.
"""

from collections.abc import Collection, Mapping
from typing import Final

from sluice_ledger.errors import Refusal
from sluice_ledger.namespaces import SEPARATOR
from sluice_ledger.records import SHARED, Label

UNASSIGNED: Final = ""
AMBIGUOUS: Final = "AmbiguousLabel"


def strip_namespace(deployment: str) -> str:
    """Return the name under which users know a deployment."""
    return deployment.rpartition(SEPARATOR)[2]


def covers(scope: str, deployment: str) -> bool:
    """Return whether a record with this scope can count for a deployment."""
    return scope in {SHARED, UNASSIGNED, deployment} or strip_namespace(deployment) in scope.split()


def extend_scope(stored: str, added: str) -> str:
    """Return the scope of an event that is submitted again for a deployment, or for all."""
    if covers(stored, added):
        return stored
    return SHARED if added == SHARED else f"{stored} {added}"


def choose_scope(label: Label, users: Collection[str], stored: Mapping[str, str]) -> str | None:
    """Return the scope of a new label, or None if it is ambiguous.

    Args:
        label: The new label.
        users: The deployments that have a record of its row.
        stored: The row's labels by scope.
    """
    if named := label.deployment:
        return next((one for one in users if strip_namespace(one) == named), named)
    if not users:
        return SHARED if SHARED in stored else UNASSIGNED
    return next(iter(users)) if len(users) == 1 else None


def refuse_ambiguous(
    label: Label, index: int, users: Collection[str], hidden: Collection[str]
) -> Refusal:
    """Return the rejection of a label that several deployments could be judged by."""
    names = " and ".join(sorted(map(strip_namespace, users)))
    if hidden:
        others = " or ".join(sorted(map(strip_namespace, hidden)))
        names += f", and possibly by {others} outside the sample"
    reason = (
        f"request_id {label.request_id!r} was predicted by {names}; specify the label's deployment,"
        f" or {SHARED!r} if they predict the same outcome"
    )
    return Refusal(index=index, reason=reason, code="AmbiguousLabel", field="deployment")
