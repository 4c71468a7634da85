"""The gateway reaches stable and the standby through Seldon, bypassing the Experiment."""

from contextlib import closing

import httpx
from sluice_core.api.serving import Fallback
from sluice_core.types import DesiredTraffic
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.gateway.fallback import build_filters, build_route_config, list_revisions
from support.eventually import eventually
from support.local.engine_world import LOAN
from support.seldon.double_engine import Driven
from support.seldon.double_world import SETTLE_SECONDS, SeldonWorld
from support.seldon.gateway import gateway_config, running_envoy


def test_the_standby_responds_when_candidate_and_stable_fail(world: SeldonWorld, tmp_path):
    driven, port = Driven(world=world), PortPool().acquire()
    standby = driven.revision("a", notes_headers=True)
    stable, candidate = (driven.revision(letter, status=500) for letter in "bc")
    routing = DesiredTraffic(stable=stable, candidate=candidate, standby=standby, weight=100)
    config = gateway_config(port, httpx.URL(world.url).port or 80)
    (chain,) = config["static_resources"]["listeners"][0]["filter_chains"]
    manager = chain["filters"][0]["typed_config"]
    manager["http_filters"][-1:-1] = build_filters()
    manager["route_config"]["typed_per_filter_config"] = build_route_config(
        driven.name, Fallback(), None, list_revisions(routing), seldon_cluster="seldon"
    )

    def ask():
        url = f"http://127.0.0.1:{port}/v2/models/{driven.name}/infer"
        try:
            headers = world.client.post(url, json=LOAN).headers
        except httpx.ConnectError:
            return None
        return headers.get("x-sluice-failed"), headers.get("x-sluice-fallback")

    with closing(driven.report), running_envoy(config, tmp_path / "envoy.json"):
        driven.settle(DesiredTraffic(stable=stable, standby=standby))  # no rollout loads a standby
        driven.settle(routing)
        eventually(lambda: ask() == (candidate.name, standby.name), SETTLE_SECONDS)
    assert standby.name not in driven.experiment()
    seen = world.headers_seen(standby.name.removeprefix(world.prefix))
    assert seen[-1]["x-sluice-fallback"] == "error"
