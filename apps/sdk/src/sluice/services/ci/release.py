"""Signs and deploys the model that a check has trained."""

from dataclasses import dataclass
from pathlib import Path

from sluice_components.project.load import load_project
from sluice_components.register.signatures import find_signing_key
from sluice_components.registry import CHAMPION, version_by_alias

from sluice.services.deploy.release import DeployRequest, deploy_model
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.registry_access import open_registry
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform
from sluice.services.packages.signing import sign_model


@dataclass(frozen=True, slots=True, kw_only=True)
class Release:
    """A model whose rollout has been requested."""

    deployment: str
    model: str
    """The version in the installation's registry."""
    digest: str
    signed: bool


def release_model(file: Path, workspace: Path, target: Target) -> Release:
    """Deploy a project's latest version in the workspace. Sign it first if a key is configured.

    Raises:
        ModelNotFoundError: The workspace has no accepted model of the project.
        SecretError: The signing key cannot be used.
    """
    project, has_key = load_project(file), find_signing_key() is not None
    name = project.registered_name
    with open_registry(Target(), workspace, None) as own:
        found = own.find_version(f"models:/{name}@{project.registration.alias}")
        model = ModelVersion(
            name=name, version=int(found.version), digest=found.digest, workspace=workspace
        )
        champion = version_by_alias(own.connect(), name, CHAMPION)
        is_copy = champion is not None and champion.version == found.version
        if is_copy:  # the key must not vouch for a package that another run has built
            inform(f"{name} is the same model as the champion, so it is not signed again")
        elif has_key:
            sign_model(model.uri, own)
    request = DeployRequest(model=model, name=name, has_labels=True, policy={})
    _, deployed = deploy_model(target, workspace, request)
    signed = has_key and not is_copy
    return Release(deployment=name, model=deployed.uri, digest=found.digest, signed=signed)
