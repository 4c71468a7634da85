"""Connects `sluice ask` to a deployment in a cluster."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from sluice_base.text import Text
from sluice_components.predict.model import REGISTRY_PREFIX, choose_stable, open_model
from sluice_components.registry_address import find_default_uri
from sluice_core.api.v1alpha1 import BackendType
from sluice_core.governance.settings import read_serving_spec
from sluice_core.phase import Phase
from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object, name_of
from sluice_operator.controller.rollouts import Rollouts
from sluice_package.example_requests import build_example_inputs

from sluice.services.installation.cluster.registry import provide_store
from sluice.services.installation.cluster_services import ClusterServices, connect
from sluice.services.installation.component import PORTS, Component
from sluice.services.installation.router import Router
from sluice.services.installation.target import Target, format_hint
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.notices import warn


@contextmanager
def open_gateway(target: Target, name: str) -> Iterator[Router]:
    """Forward a port to the gateway that serves a deployment.

    Raises:
        SpecError: There is no such deployment.
        ClusterError: The gateway cannot be reached, or does not serve the deployment yet.
    """
    with connect(target) as installation:
        deployment = Rollouts(cluster=installation.api, namespace=installation.namespace).find(name)
        if read_serving_spec(deployment).get("backend", {}).get("type") == BackendType.SELDON_V1:
            raise ClusterError(
                f"{name}: Seldon Core 1 serves this deployment through its own ingress, not"
                " through the gateway",
                hint="send requests to that ingress",
                code="UnsupportedBackend",
            )
        _require_stable(deployment, target)
        yield Router(
            url=installation.open_gateway(),
            find_example=partial(_find_example, installation, deployment),
            lasting_url=f"http://127.0.0.1:{PORTS[Component.GATEWAY]}",
            opened_by=target.format_command("open", Component.GATEWAY),
            counts_metadata=True,
            concurrency=4,
        )


def _require_stable(deployment: Object, target: Target) -> None:
    name, status = name_of(deployment), deployment.get("status", {})
    if status.get("stable"):
        return
    if status.get("phase") == Phase.FAILED:
        command = format_hint(target, "rollout", "get", name)
        problem = Text(
            "the deployment has no stable revision because it failed; see why with {}", command
        )
    else:
        command = format_hint(target, "rollout", "watch", name)
        problem = Text("the deployment has no stable revision yet; wait for it with {}", command)
    raise ClusterError(Text("{}: {}", name, problem), code="NoStableRevision")


def _find_example(
    installation: ClusterServices, deployment: Object, _revision: str
) -> list[dict[str, Any]] | None:
    """Build inputs from the stable package, because invented values may violate its contract."""
    try:
        choice, registry = choose_stable(deployment), find_default_uri()
        if not registry:
            provide_store(installation)
            is_registered = choice.uri.startswith(REGISTRY_PREFIX)
            registry = installation.open_registry() if is_registered else ""
        with open_model(choice, registry) as (_, package):
            return build_example_inputs(package.request_contract, package.profile)
    except KNOWN_ERRORS as error:
        warn(f"the example has invented values, because the package is not readable: {error}")
        return None
