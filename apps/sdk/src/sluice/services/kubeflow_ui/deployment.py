"""Deploys a model that was trained from the form, without changing any rollout policy."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from sluice_components.cluster import OPTIONS
from sluice_components.deploy.stage import (
    PRECONDITIONS,
    ModelVersion,
    describe_ended_rollout,
    describe_later_version,
)
from sluice_components.errors import ProjectError
from sluice_components.project.yaml_document import parse_value
from sluice_core.api.server import get_model_uri
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT, Object, name_of
from sluice_package.package import ModelPackage

from sluice.services.policy.deployment_file import build_default_gate, format_deployment

_FIELD_MANAGER: Final = "sluice-kubeflow-ui"
"""It differs from the `deploy` step's, whose policy an apply of only the model would remove."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """A registered version and the ModelDeployment that should serve it."""

    namespace: str
    name: str
    version: ModelVersion
    alias: str
    """The alias that registration has moved to the version."""


def connect(kubeconfig: Path | None = None) -> KubernetesClient:
    """Return a client for `deploy_release`, by default with the Pod's credentials."""
    role = "set the Helm value kfp.runner.mayDeploy to true"
    options = replace(OPTIONS, field_manager=_FIELD_MANAGER, role=role)
    return KubernetesClient(login(kubeconfig), options)


def deploy_release(cluster: KubernetesClient, release: Release, package: ModelPackage) -> list[str]:
    """Create the ModelDeployment or change its model, and return sentences that describe it.

    Raises:
        ProjectError: The ModelDeployment serves another model, or follows another alias.
        ClusterError: A request failed, or another client changed the object at the same time.
    """
    existing = cluster.get(MODEL_DEPLOYMENT, release.namespace, release.name)
    if existing is not None:
        return list(filter(None, _change_model(cluster, existing, release)))
    gate = build_default_gate(package, has_labels=True)
    manifest = parse_value(format_deployment(release.name, release.version.uri, gate))
    manifest["metadata"] = {"name": release.name, "namespace": release.namespace}
    # Fields that are posted, unlike applied ones, survive the later applies of only the model.
    cluster.post(MODEL_DEPLOYMENT, manifest)
    return [
        f"Created the ModelDeployment {release.name} with the default rollout policy.",
        "This first version serves all requests as soon as it is ready.",
        "If the gateway requires access, requests get 403 until you add spec.access.",
        f"Later versions must pass a quality gate. {gate.comment}",
    ]


def _change_model(cluster: KubernetesClient, existing: Object, release: Release) -> list[str]:
    current, version = existing["spec"]["model"], release.version
    uri = get_model_uri(current)
    if uri == version.uri:
        return [f"The ModelDeployment {release.name} already has this version."]
    if kept := describe_later_version(existing, version):
        return [kept]
    ended = describe_ended_rollout(existing, version.uri)
    if uri == f"models:/{version.name}@{release.alias}" and not current.get("digest"):
        follows = f"The ModelDeployment {release.name} follows the alias {release.alias}."
        return [follows, ended, _describe_policy(existing)]
    if not uri.startswith(f"models:/{version.name}/"):
        raise ProjectError(
            f"{version.uri} is registered but not deployed, because the ModelDeployment"
            f" {name_of(existing)} specifies {uri}",
            hint="edit its `spec.model`, or use another model name",
            code="DeploymentHasAnotherModel",
        )
    # A digest that the owner did not ask for would block the owner's next change of the URI.
    model = {"uri": version.uri} | ({"digest": version.digest} if current.get("digest") else {})
    metadata = {key: existing["metadata"][key] for key in ("name", "namespace", *PRECONDITIONS)}
    cluster.apply(MODEL_DEPLOYMENT, {"metadata": metadata, "spec": {"model": model}})
    changed = f"Changed the ModelDeployment {release.name} from {uri} to {version.uri}."
    return [changed, ended, _describe_policy(existing)]


def _describe_policy(deployment: Object) -> str:
    strategy = deployment["spec"]["strategy"]
    if strategy["type"] == "Immediate" or strategy.get("ungated"):
        return "Warning: its own policy allows a rollout without quality gates."
    return f"Its own {strategy['type']} policy decides whether this version is promoted."
