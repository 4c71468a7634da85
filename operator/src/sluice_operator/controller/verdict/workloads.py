"""Reads the versions that Argo Rollouts and Flagger run.

Versions that are written in a hook can be left unchanged in a release. The previous release's Safe
would then promote the new image.
"""

import re

from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import DEPLOYMENT, Kind, Object

from sluice_operator.kube.rbac import CANARY

VERSION_ANNOTATION = "sluice.dev/model-version"
NAME = r"[a-z0-9][a-z0-9.-]{0,252}"


class WorkloadError(Exception):
    """A workload is missing, or has no version."""


def read_version(cluster: KubernetesApi, kind: Kind, namespace: str, name: str) -> str:
    """Return the annotation of a workload's Pods, or else the tag of their first image.

    Raises:
        WorkloadError: There is neither.
    """
    template = _get(cluster, kind, namespace, name)["spec"]["template"]
    image = template["spec"]["containers"][0]["image"]
    tag = image.partition("@")[0].rpartition("/")[2].partition(":")[2]
    if version := template["metadata"].get("annotations", {}).get(VERSION_ANNOTATION, tag):
        return str(version)
    raise WorkloadError(
        f"{kind.kind} {name} has no version; tag its image, or set the annotation"
        f" {VERSION_ANNOTATION} in its Pod template"
    )


def read_canary_versions(cluster: KubernetesApi, namespace: str, name: str) -> list[str]:
    """Return the versions of a Flagger Canary's target, and of its primary copy.

    Raises:
        WorkloadError: One of them is unknown.
    """
    target = _get(cluster, CANARY, namespace, name)["spec"]["targetRef"]
    if target["kind"] != DEPLOYMENT.kind:
        raise WorkloadError(f"Canary {name} targets a {target['kind']}; use a Deployment")
    names = target["name"], f"{target['name']}-primary"
    return [read_version(cluster, DEPLOYMENT, namespace, one) for one in names]


def _get(cluster: KubernetesApi, kind: Kind, namespace: str, name: str) -> Object:
    if re.fullmatch(NAME, name) and (found := cluster.get(kind, namespace, name)):
        return found
    raise WorkloadError(f"{kind.kind} {namespace}/{name} does not exist")
