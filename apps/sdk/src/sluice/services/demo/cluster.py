"""Runs a demo in a cluster: uploads the data, trains there, and rolls out through the operator."""

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
from sluice_base.network import open_client
from sluice_core.api.load import load
from sluice_kube.errors import ExternalError
from sluice_operator.controller.rollouts import Rollouts

from sluice.services.demo.display import Display
from sluice.services.demo.load_generator import (
    TIMEOUT_SECONDS,
    LoadGenerator,
    Request,
    build_requests,
)
from sluice.services.demo.rollout import deploy_first_model
from sluice.services.demo.scenario import DemoScenario, ScenarioRollout
from sluice.services.demo.site import ClusterSite
from sluice.services.installation.cluster.ledger import open_with_role
from sluice.services.installation.cluster_services import ClusterServices
from sluice.services.installation.target import Target
from sluice.services.training.installation import ClusterTraining
from sluice.services.training.remote import PipelineOptions, RemoteMode


class ClusterDemo:
    """The steps of a demo that differ in a cluster."""

    def __init__(
        self,
        scenario: DemoScenario,
        target: Target,
        installation: ClusterServices,
        display: Display,
        *,
        job: bool,
    ) -> None:
        """Reach the gateway and the ledger first, so that no training is wasted."""
        self._scenario, self._target, self._display = scenario, target, display
        self._began = time.monotonic()
        self._url = f"{installation.open_gateway()}/v2/models/{scenario.deployment}/infer"
        self.ledger = open_with_role(installation, "label")
        self._training = ClusterTraining(installation=installation, mode=RemoteMode(job=job))
        rollouts = Rollouts(cluster=installation.api, namespace=installation.namespace)
        self.site = ClusterSite(rollouts=rollouts)
        self.site.delete_earlier_demo(scenario.deployment)

    def train(self, act: ScenarioRollout, folder: Path) -> None:
        """Train a model, and put its version into its manifest. The registry may have others."""
        self._display.show_heading(f"train {act.name}")
        options = PipelineOptions(file=folder / act.project, settings=None, target=self._target)
        model = self._training.run(options).get("model")
        if not model:
            raise ExternalError(
                f"{act.name}: the version that its run registered was not found",
                hint="use --job",
                code="ModelVersionNotFound",
            )
        manifest = folder / act.deployment
        text = manifest.read_text(encoding="utf-8").replace(load(manifest).spec.model.uri, model)
        manifest.write_text(text, encoding="utf-8")

    def serve_first_model(self, folder: Path) -> dict[str, Any]:
        """Deploy the first model and request a prediction. Return the facts for the summary.

        Raises:
            ExternalError: The model was not deployed, or does not respond.
        """
        opening = self._scenario.opening
        self._display.show_heading(f"deploy {opening.name}: {opening.story}")
        attempt = deploy_first_model(self.site, opening, folder)
        self._request_prediction(next(self._build_requests(folder)))
        seconds = round(time.monotonic() - self._began, 1)
        self._display.show_line(
            f"{attempt.revision.uri} served its first prediction after {seconds} s"
        )
        return {"first_prediction_seconds": seconds}

    def build_generator(self, folder: Path) -> LoadGenerator:
        """Return the simulated users."""
        requests = self._build_requests(folder)
        return LoadGenerator(
            url=self._url, plan=self._scenario.traffic, requests=requests, ledger=self.ledger
        )

    def show_next_steps(self) -> None:
        """Show how to inspect and delete the deployment, which keeps serving."""
        name = self._scenario.deployment
        self._display.show_heading(f"{name} is still serving")
        looks = ("console",), ("rollout", "explain", name), ("monitor", name), ("open",)
        for words in (*looks, ("delete", name)):
            self._display.show_line(self._target.format_command(*words))

    def _build_requests(self, folder: Path) -> Iterator[Request]:
        """Yield requests with new IDs, because the ledger keeps those of earlier demos."""
        prefix = f"demo-{time.time_ns() // 10**6:x}-"
        return build_requests(self._scenario.traffic, folder, prefix)

    def _request_prediction(self, request: Request) -> None:
        headers = {"content-type": "application/json"}
        try:
            with open_client(httpx.Client, timeout=TIMEOUT_SECONDS) as client:
                response = client.post(self._url, content=request.body, headers=headers)
            problem = "" if response.is_success else f"HTTP {response.status_code} {response.text}"
        except httpx.HTTPError as error:
            problem = str(error)
        if problem:
            raise ExternalError(
                f"{self._scenario.deployment}: the gateway returned no prediction: {problem[:300]}",
                hint=f"run `{self._target.format_command('doctor')}`",
                code="PredictionFailed",
            )
