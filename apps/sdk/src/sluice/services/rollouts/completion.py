"""Lists object names for shell completion. It avoids slow imports, to respond promptly."""

from sluice_kube.errors import SluiceError
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, Kind, name_of

from sluice.services.installation.target import Target


def complete_names(target: Target, incomplete: str, kind: Kind = MODEL_DEPLOYMENT) -> list[str]:
    """Return the names with this prefix. Errors give an empty list, to keep the shell quiet."""
    try:
        return [name for name in _list_names(target, kind) if name.startswith(incomplete)]
    except (SluiceError, OSError):
        return []


def complete_incidents(target: Target, incomplete: str) -> list[str]:
    """Return the names of the incidents with this prefix."""
    return complete_names(target, incomplete, INCIDENT)


def _list_names(target: Target, kind: Kind) -> list[str]:
    """List object names. Local mode uses file names, so that a corrupt file prints no warning."""
    from sluice_operator.kube.folder import FolderApiServer  # noqa: PLC0415 - only names need it

    objects = target.home / "objects"
    if not (target.traits.reads_local_files and objects.is_dir()):  # the first release had none
        from sluice.services.rollouts.status import open_rollouts  # noqa: PLC0415 - slow to import

        rollouts = open_rollouts(target)
        return [name_of(body) for body in rollouts.cluster.list(kind, rollouts.namespace)]
    return [name for _, name in FolderApiServer(objects, ()).keys(kind)]
