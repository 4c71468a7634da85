"""Where a demo runs: in a local state directory, or in a namespace of a cluster."""

import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_kube.errors import ExternalError
from sluice_kube.resources import MODEL_DEPLOYMENT, labels_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.replay import ReplayedDecision
from sluice_operator.rollout.status import Status

DEMO_LABEL: Final = "sluice.dev/demo"
"""Marks a deployment that the next demo may delete."""
DELETE_SECONDS: Final = 180.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSite:
    """The part of `Home` that a demo uses, for a namespace."""

    rollouts: Rollouts

    def apply(self, wanted: ModelDeployment) -> None:
        """Apply a deployment, labelled as the demo's."""
        body = wanted.to_dict()
        labels = labels_of(body) | {DEMO_LABEL: "true"}
        metadata = body["metadata"] | {"namespace": self.rollouts.namespace, "labels": labels}
        self.rollouts.cluster.apply(MODEL_DEPLOYMENT, body | {"metadata": metadata})

    def status(self, name: str) -> Status:
        """Return the status of a deployment."""
        return self.rollouts.status(name)

    def replay(self, name: str, attempt: int) -> Iterator[ReplayedDecision]:
        """Replay every decision of an attempt."""
        return self.rollouts.replay(name, attempt)

    def delete_earlier_demo(self, name: str) -> None:
        """Delete the deployment of an earlier demo, and wait until its routes are gone.

        Raises:
            ExternalError: The deployment is not the demo's, or the operator does not release it.
        """
        api, namespace = self.rollouts.cluster, self.rollouts.namespace
        found = api.get(MODEL_DEPLOYMENT, namespace, name)
        if found is None:
            return
        if DEMO_LABEL not in labels_of(found):
            raise ExternalError(
                f"ModelDeployment {namespace}/{name} was not created by the demo, which would"
                " replace it",
                hint="delete it first, or use another namespace",
                code="DeploymentExists",
            )
        api.delete(MODEL_DEPLOYMENT, namespace, name, uid=found["metadata"]["uid"])
        deadline = time.monotonic() + DELETE_SECONDS
        while api.get(MODEL_DEPLOYMENT, namespace, name):
            if time.monotonic() > deadline:
                raise ExternalError(
                    f"ModelDeployment {namespace}/{name} of an earlier demo is still being deleted",
                    hint=f"see {locate_logs(self)}",
                    code="DeletionTimeout",
                )
            time.sleep(0.5)


Site = Home | ClusterSite


def locate_logs(site: Site) -> Path | str:
    """Return where to look if a rollout does not progress."""
    if isinstance(site, Home):
        return site.root / "logs"
    return f"`sluice doctor -n {site.rollouts.namespace}`"
