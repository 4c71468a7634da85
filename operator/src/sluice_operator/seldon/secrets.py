"""Chooses the Secret of each revision, and explains missing or mismatched Secrets. No I/O."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from sluice_core.types import DesiredTraffic, Revision
from sluice_kube.interface import Plain
from sluice_kube.resources import Object, name_of

from sluice_operator.seldon.observed import ObservedObjects
from sluice_operator.seldon.target import DeploymentTarget

WRONG_REMOTE = re.compile(r"does not match secret|for rclone name match")
"""Matches Seldon 2's error for a URI that does not start with its Secret's rclone remote."""


POD_LABEL = "seldon-server-name"
"""Label of a Server's Pods."""


def choose_secret(
    target: DeploymentTarget,
    routing: DesiredTraffic,
    revision: Revision,
    seen: ObservedObjects,
    held: str | None,
) -> str:
    """Return the revision's Secret name, or "". `held` is its current one, or None if it is new.

    The Secret in the spec belongs to the spec's model. A stable revision with another URI keeps its
    own Secret, or it could not be fetched again. During a rollout, a ready revision keeps its
    Secret because a change restarts its server. One that is not ready may need the new Secret.
    """
    at_rest = routing.candidate is None and routing.previous is None
    meant = revision.uri == target.secret_for
    free = meant and (at_rest or revision.name not in seen.ready)
    return target.secret_name if held is None or free else held


def describe_misfit(model: Plain, reason: str) -> str:
    """Return advice if a Model failed because its Secret does not match its URI, or else ""."""
    if not WRONG_REMOTE.search(reason):
        return ""
    uri, secret = str(model.get("storageUri")), model.get("secretName")
    remote, colon, _ = uri.partition(":")
    cure = (
        f"rename the rclone remote in the Secret to {remote}"
        if colon
        else "remove model.secretName, which a local path does not need"
    )
    return f"; Secret {secret} does not match {uri}: {cure}"


def describe_wait(server: Object) -> str:
    """Return troubleshooting advice for a Server without a ready Pod.

    Kubernetes starts no Pod whose Secrets are missing, and Seldon does not report this.
    """
    name = name_of(server)
    secrets = sorted(set(find_secrets((server.get("spec") or {}).get("podSpec") or {})))
    needed = f", which need the Secret{'s' * (len(secrets) > 1)} {' and '.join(secrets)}"
    shown = f"kubectl get pods -l {POD_LABEL}={name}"
    return f"Server {name} has no ready Pod; check its Pods{needed * bool(secrets)}: {shown}"


def find_secrets(pod: Mapping[str, Any]) -> Iterator[str]:
    """Yield the names of the Secrets that a Pod's volumes and environment require."""
    for volume in pod.get("volumes") or ():
        yield from _required_names(volume.get("secret"), "secretName")
    for container in pod.get("containers") or ():
        for variable in container.get("env") or ():
            yield from _required_names(
                (variable.get("valueFrom") or {}).get("secretKeyRef"), "name"
            )
        for source in container.get("envFrom") or ():
            yield from _required_names(source.get("secretRef"), "name")


def _required_names(source: Mapping[str, Any] | None, key: str) -> Iterator[str]:
    if source and source.get(key) and not source.get("optional"):
        yield str(source[key])
