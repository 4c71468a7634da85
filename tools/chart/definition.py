"""Render CRDs and policies as chart files."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from sluice_core.api.access_policy import build_policy, build_roles
from sluice_core.api.crd import Resource, build_definition

from tools.page.mark import marked_yaml

API = "packages/core/src/sluice_core/api/"
KEEP = {"helm.sh/resource-policy": "keep"}
"""Keep a CRD on `helm uninstall`, because deleting it would delete all of its objects."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenKind:
    """A third-party custom resource whose schema is not validated."""

    group: str
    version: str = "v1alpha1"
    kind: str
    short: str = ""
    has_status: bool = False
    """Whether `status` is a subresource."""

    @property
    def plural(self) -> str:
        """The plural name used in API paths."""
        return f"{self.kind.lower()}s"


ARGO = "argoproj.io"
KFP_KINDS = (
    OpenKind(group=ARGO, kind="Workflow", short="wf"),
    OpenKind(group=ARGO, kind="WorkflowTemplate", short="wftmpl"),
    OpenKind(group=ARGO, kind="CronWorkflow", short="cwf"),
    OpenKind(group=ARGO, kind="WorkflowTaskSet", short="wfts", has_status=True),
    OpenKind(group=ARGO, kind="WorkflowTaskResult"),
    OpenKind(group=ARGO, kind="WorkflowArtifactGCTask", short="wfat", has_status=True),
    OpenKind(group="kubeflow.org", version="v1beta1", kind="ScheduledWorkflow", short="swf"),
)
"""The resources that Argo's namespaced controller and Kubeflow's controllers watch."""


def open_kind(spec: OpenKind) -> str:
    """Return a CRD that accepts any content and is kept on uninstall."""
    names: dict[str, Any] = {
        "kind": spec.kind,
        "listKind": f"{spec.kind}List",
        "plural": spec.plural,
    }
    names |= {"singular": spec.kind.lower()} | ({"shortNames": [spec.short]} if spec.short else {})
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version: dict[str, Any] = {"name": spec.version, "served": True, "storage": True}
    version["schema"] = {"openAPIV3Schema": schema}
    if spec.has_status:
        version["subresources"] = {"status": {}}
    made = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{spec.plural}.{spec.group}", "annotations": dict(KEEP)},
        "spec": {
            "group": spec.group,
            "names": names,
            "scope": "Namespaced",
            "versions": [version],
        },
    }
    return marked_yaml([made], source="tools/chart/definition.py")


def kind(resource: Resource) -> str:
    """Return a Sluice CRD that is kept on uninstall."""
    made = build_definition(resource)
    meta = made["metadata"]
    meta["annotations"] = meta.get("annotations", {}) | KEEP
    return marked_yaml([made], source=API)


def policy() -> str:
    """Return the admission policies that authorize actions and verify their author."""
    return _marked(build_policy())


def roles() -> str:
    """Return the ClusterRoles for users."""
    return _marked(build_roles())


def _marked(objects: Iterable[dict[str, Any]]) -> str:
    return marked_yaml(objects, source=f"{API}access_policy.py")
