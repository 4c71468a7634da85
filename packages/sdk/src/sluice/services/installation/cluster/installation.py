"""The installation in a cluster."""

from collections.abc import Callable
from pathlib import Path
from typing import cast

from sluice_core.api.load import Documents
from sluice_kube.client import KubernetesClient
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.controller.rollouts import Rollouts
from typing_extensions import override

from sluice.services.installation.cluster.apply import apply_documents, delete_object
from sluice.services.installation.cluster.objects import ClusterObjects
from sluice.services.installation.cluster.services import log_in
from sluice.services.installation.interface import Installation, Objects
from sluice.services.installation.target import Target


class ClusterInstallation(Installation):
    """One namespace of a cluster, with the user's credentials."""

    refresh_seconds = 2.0

    @override
    def exists(self) -> bool:
        return True

    @override
    def is_running(self) -> bool:
        return True

    @override
    def has_ledger(self) -> bool:
        return True

    @override
    def has_registry(self, workspace: Path) -> bool:
        return True

    @override
    def find_user(self, rollouts: Rollouts | None = None) -> str:
        api = cast("KubernetesClient", rollouts.cluster) if rollouts else log_in(self._target)[0]
        return api.whoami()

    @override
    def open_rollouts(self) -> Rollouts:
        cluster, namespace, context = log_in(self._target)
        where = f"context {context}" if context else "this cluster"
        return Rollouts(
            cluster=cluster,
            namespace=namespace,
            place=f"namespace {namespace} of {where}",
            advice_if_empty="check -n and --context, or apply a ModelDeployment",
        )

    @override
    def open_objects(self) -> Objects:
        return ClusterObjects(self._target)

    @override
    def apply(
        self,
        wanted: Documents,
        *,
        source: str,
        base: Path,
        on_applied: Callable[[str], None] = lambda _: None,
    ) -> Target:
        return apply_documents(wanted, source, self._target, on_applied)

    @override
    def replace_spec(self, wanted: Documents, body: Object) -> None:
        objects = ClusterObjects(self._target)
        objects.in_force(wanted.deployments[0].spec, wanted.gates)  # checks its templates
        objects.api.replace(MODEL_DEPLOYMENT, {"metadata": body["metadata"], "spec": body["spec"]})

    @override
    def delete(self, name: str) -> str:
        return delete_object(name, self._target)

    @override
    def ensure_running(self, workspace: Path) -> None:
        pass
