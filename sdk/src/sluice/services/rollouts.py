"""Opens the rollouts of a local installation or a cluster."""

from typing import TYPE_CHECKING

from sluice_operator.controller.rollouts import Rollouts

from sluice.services.home import open_home
from sluice.services.target import Target

if TYPE_CHECKING:
    from sluice_kube.client import KubernetesClient


def open_cluster(target: Target) -> tuple["KubernetesClient", Rollouts]:
    """Return a client for the target cluster with the user's credentials, and its rollouts.

    Raises:
        ClusterError: The login failed, or the namespace is not a valid name.
    """
    from sluice.services.cluster.installation import log_in  # noqa: PLC0415 - slow to import

    cluster, namespace, context = log_in(target)
    where = f"context {context}" if context else "this cluster"
    return cluster, Rollouts(
        cluster=cluster,
        namespace=namespace,
        place=f"namespace {namespace} of {where}",
        advice_if_empty="check -n and --context, or apply a ModelDeployment",
    )


def open_rollouts(target: Target) -> Rollouts:
    """Open the rollouts of the target installation."""
    return open_cluster(target)[1] if target.is_cluster else open_home(target.home).rollouts
