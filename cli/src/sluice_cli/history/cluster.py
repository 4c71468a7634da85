"""RolloutRuns of a cluster, read with the rights of whoever asks."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError, UnavailableError
from sluice_kube.login import default_namespace, login
from sluice_kube.resources import DEPLOYMENT_LABEL, ROLLOUT_RUN, Object
from sluice_operator.errors import SpecError


def list_runs(kubeconfig: Path | None, context: str, namespace: str, name: str) -> list[Object]:
    """Every RolloutRun of a deployment, pages included.

    Args:
        kubeconfig: None for kubectl's own.
        context: Of the kubeconfig; empty for the current one.
        namespace: Empty for that of the context.
        name: Of the ModelDeployment.

    Raises:
        SpecError: The deployment has none there.
        ClusterError: They cannot be read; the message says what to look at.
    """
    cluster = KubernetesClient(login(kubeconfig, context))
    place = namespace or default_namespace(kubeconfig, context)
    with _errors_for_users(place):
        found = list(cluster.list(ROLLOUT_RUN, place, selector=f"{DEPLOYMENT_LABEL}={name}"))
        if not found:
            raise SpecError(
                _format_missing(name, place, cluster.list(ROLLOUT_RUN, place)),
                code="RolloutRunNotFound",
            )
    return found


def _format_missing(name: str, namespace: str, runs: Sequence[Object]) -> str:
    """What there is in place of the deployment that was named."""
    known = ", ".join(sorted({run["spec"]["deployment"] for run in runs}))
    there = f"there are records of {known}" if known else "there is no record at all"
    way_out = "`kubectl get rrun --all-namespaces` lists those of all namespaces"
    return f"{name}: no RolloutRun in namespace {namespace}; {there}; {way_out}"


@contextmanager
def _errors_for_users(namespace: str) -> Iterator[None]:
    """What a person can do, who is not the operator."""
    try:
        yield
    except UnavailableError as away:
        raise UnavailableError(
            f"{away}; see whether `kubectl get rrun --namespace {namespace}` gets an answer, or"
            " name another cluster with --kubeconfig or --context",
            code=away.code,
        ) from away
    except ForbiddenError as refused:
        raise ForbiddenError(
            f"{refused}; ask for the right to list rolloutruns.sluice.dev in namespace"
            f" {namespace}, or name a login that has it with --kubeconfig or --context",
            code=refused.code,
        ) from refused
