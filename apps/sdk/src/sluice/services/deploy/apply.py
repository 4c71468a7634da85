"""Applies a manifest, together with the digests and the evidence that governance requires."""

from collections.abc import Callable, Sequence
from pathlib import Path

from sluice_core.api.v1alpha1 import ModelDeployment

from sluice.services.approvals.attach import attach_to_deployments
from sluice.services.approvals.pinning import pin_digests
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.manifest import Manifest, read_manifest
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target


def apply_manifest(
    target: Target,
    manifest: Manifest,
    on_applied: Callable[[str], None] = lambda _: None,
    workspace: Path = DEFAULT_WORKSPACE,
    *,
    start: bool = False,
) -> tuple[Target, Sequence[ModelDeployment]]:
    """Apply objects. Return the target with the namespace that they specify, and the deployments.

    Args:
        target: The installation.
        manifest: The objects, or their file.
        on_applied: Receives `KIND/NAME` of each object.
        workspace: The workspace with the models of local mode.
        start: Whether to start local mode with that workspace, if there is a deployment.
    """
    (wanted, source), installation = read_manifest(manifest), choose_installation(target)
    start = start and bool(wanted.deployments)
    if start:
        installation.check_workspace(workspace)
    wanted = pin_digests(target, wanted, workspace)
    base = _find_base(manifest)
    target = installation.apply(wanted, source=source, base=base, on_applied=on_applied)
    if start:
        installation.ensure_running(workspace)
    attach_to_deployments(target, [one.metadata.name for one in wanted.deployments], workspace)
    return target, wanted.deployments


def _find_base(manifest: Manifest) -> Path:
    """Return where relative paths start. Values and streams have no folder of their own."""
    if not (isinstance(manifest, Path) and manifest.is_file()):
        return Path.cwd()
    return Path.cwd() if manifest.parent in {Path("/dev"), Path("/dev/fd")} else manifest.parent
