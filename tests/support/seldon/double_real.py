"""A real Seldon for the contract suite, as the environment describes it.

tests/contracts/seldon/README.md describes each variable.
"""

import os
from pathlib import Path

import httpx
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login

from support.eventually import eventually
from support.seldon.double_world import Pair, SeldonWorld, shell
from support.seldon_double.release import Release

SETTLE_SECONDS = 60.0
PAIR = "SELDON_PAIR"
"""Names a Server of two Pods."""


def real_world(release: Release, folder: Path) -> SeldonWorld:
    """The Seldon behind SELDON_MESH, and the API server of KUBECONFIG."""
    metrics = os.environ["SELDON_METRICS"].split(",")
    client = httpx.Client(timeout=10, trust_env=False)
    url = os.environ["SELDON_MESH"]

    def reachable() -> bool:
        """Envoy listens only after the scheduler has configured it."""
        try:
            return client.get(url).status_code > 0
        except httpx.TransportError:
            return False

    eventually(reachable, SETTLE_SECONDS)
    return SeldonWorld(
        cluster=KubernetesClient(login(Path(os.environ["KUBECONFIG"]))),
        namespace=os.environ.get("SELDON_NAMESPACE", "seldon-mesh"),
        release=release,
        url=url,
        admin_url=os.environ["SELDON_ADMIN"],
        scrape=lambda: "".join(client.get(url).text for url in metrics),
        folder=Path(os.environ.get("SELDON_MODELS", folder)),
        stop_scheduler=lambda: shell(os.environ["SELDON_STOP_SCHEDULER"]),
        start_scheduler=lambda: shell(os.environ["SELDON_START_SCHEDULER"]),
        restart_operator=lambda: shell(os.environ.get("SELDON_RESTART_OPERATOR", "true")),
        pair=_pair() if PAIR in os.environ else None,
    )


def _pair() -> Pair:
    """The commands stop and start its Pods. They get the Pod's index as their last argument."""
    return Pair(
        name=os.environ[PAIR],
        stop=lambda index: shell(f"{os.environ['SELDON_STOP_REPLICA']} {index}"),
        start=lambda index: shell(f"{os.environ['SELDON_START_REPLICA']} {index}"),
    )
