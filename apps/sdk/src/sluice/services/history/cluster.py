"""Reads RolloutRuns from a cluster with the user's own credentials."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from sluice_base.text import Text, get_text
from sluice_core.errors import SpecError
from sluice_kube.errors import ForbiddenError, UnavailableError
from sluice_kube.resources import DEPLOYMENT_LABEL, ROLLOUT_RUN, Object

from sluice.services.installation.cluster_services import log_in
from sluice.services.installation.target import Target


def list_runs(target: Target, name: str) -> list[Object]:
    """List all RolloutRuns of a deployment, including their pages.

    Raises:
        SpecError: The deployment has no RolloutRun in the namespace.
        ClusterError: They cannot be read. The message suggests what to check.
    """
    cluster, place, _ = log_in(target)
    with _errors_for_users(place):
        found = list(cluster.list(ROLLOUT_RUN, place, selector=f"{DEPLOYMENT_LABEL}={name}"))
        if not found:
            raise SpecError(
                _format_missing(name, place, cluster.list(ROLLOUT_RUN, place)),
                code="RolloutRunNotFound",
            )
    return found


def _format_missing(name: str, namespace: str, runs: Sequence[Object]) -> str:
    """Return the error for a deployment without records, listing those that have some."""
    known = ", ".join(sorted({run["spec"]["deployment"] for run in runs}))
    there = f"it has records of {known}" if known else "it has no rollout records"
    advice = "`kubectl get rrun --all-namespaces` lists the records in all namespaces"
    return f"{name}: no RolloutRun in namespace {namespace}; {there}; {advice}"


@contextmanager
def _errors_for_users(namespace: str) -> Iterator[None]:
    """Add advice for CLI users to cluster errors."""
    try:
        yield
    except UnavailableError as error:
        raise UnavailableError(
            get_text(error),
            hint=Text(
                "check that `kubectl get rrun --namespace {}` works, or select another cluster"
                " with {--kubeconfig} or {--context}",
                namespace,
            ),
            code=error.code,
        ) from error
    except ForbiddenError as error:
        raise ForbiddenError(
            Text("{}, or select other credentials with {--kubeconfig} or {--context}", error),
            code=error.code,
        ) from error
