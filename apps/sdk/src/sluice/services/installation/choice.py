"""Decides whether an operation acts on local mode or on a cluster."""

from sluice.services.installation.interface import Installation
from sluice.services.installation.local.installation import LocalInstallation
from sluice.services.installation.target import Target


def choose_installation(target: Target) -> Installation:
    """Return the installation that a target selects."""
    if not target.is_cluster:
        return LocalInstallation(target)
    from sluice.services.installation.cluster.installation import ClusterInstallation  # noqa: PLC0415 - slow to import

    return ClusterInstallation(target)
