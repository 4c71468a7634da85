"""Explains missing or mismatched Secrets. No I/O."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from sluice_kube.interface import Plain
from sluice_kube.resources import Object, name_of

WRONG_REMOTE = re.compile(r"does not match secret|for rclone name match")
"""Matches Seldon 2's error for a URI that does not start with its Secret's rclone remote."""


POD_LABEL = "seldon-server-name"
"""Label of a Server's Pods."""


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
