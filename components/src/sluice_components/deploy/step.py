"""The deployment step."""

from typing import Any

from sluice_components.artifacts import Artifact, Input, Output, component


@component
def deploy(
    registered: Input[Artifact],
    manifest: dict[str, Any],
    wait_seconds: int,
    deployed: Output[Artifact],
) -> str:
    """Apply the ModelDeployment with the registered version, and return its phase."""
    from sluice_components.deploy.stage import deploy_plain

    deployed.metadata.update(deploy_plain(manifest, registered.metadata, wait_seconds))
    return str(deployed.metadata["phase"])
