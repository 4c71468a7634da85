"""The operator's gateway keeps users on one revision of Seldon, also while its settings are old."""

from collections import Counter
from contextlib import closing, suppress

import httpx
from sluice_core.types import DesiredTraffic
from sluice_operator.gateway.cluster_config import build_config
from sluice_operator.gateway.cluster_routes import HostSettings
from sluice_operator.gateway.users import UserSplit
from support.eventually import eventually
from support.gateway.pod import GatewayProcess
from support.local.engine_world import LOAN
from support.seldon.double_engine import Driven
from support.seldon.double_world import SETTLE_SECONDS, SeldonWorld

USERS = [f"user-{number}" for number in range(24)]


def test_users_are_sticky_and_counted_and_a_rollback_fails_none(world: SeldonWorld, tmp_path):
    driven = Driven(world=world)
    stable = driven.revision("a", notes_headers=True)
    candidate = driven.revision("b", status=500)
    names = {"deployment": driven.name, "stable": stable.name, "candidate": candidate.name}
    hosts = {driven.name: HostSettings(split=UserSplit(**names, attempt=2, weight=50))}
    gateway = GatewayProcess(tmp_path, httpx.URL(world.url).port or 80)
    gateway.mount(build_config(hosts, require_access=False).archive)
    url = f"{gateway.url}/v2/models/{driven.name}"

    def send(user, *, chunked=False):
        body = {"content": iter([b"{}"])} if chunked else {"json": LOAN}
        response = world.client.post(f"{url}/infer", headers={"x-sluice-user": user}, **body)
        return response.headers.get("x-seldon-route", "").strip(":"), response.status_code

    def is_listening():
        with suppress(httpx.HTTPError):
            return world.client.get(url)

    def await_sticky_route(status):
        route = f":{candidate.name}_1:"
        eventually(lambda: world.ask(driven.name, sticky=route).status == status, SETTLE_SECONDS)

    process = gateway.start()
    try:
        with closing(driven.report):
            driven.settle(DesiredTraffic(stable=stable, candidate=candidate, weight=50))
            await_sticky_route(500)
            eventually(is_listening, SETTLE_SECONDS)
            first = [send(user) for user in USERS]
            assert [send(user, chunked=True) for user in USERS] == first
            assert set(first) == {(f"{stable.name}_1", 200), (f"{candidate.name}_1", 500)}
            metrics = world.client.get(f"{gateway.status_url}/metrics").text
            driven.settle(DesiredTraffic(stable=stable, candidate=candidate))
            await_sticky_route(404)
            after = {send(user, chunked=chunked) for user in USERS for chunked in (False, True)}
    finally:
        process.close()
    assert after == {(f"{stable.name}_1", 200)}
    failed = Counter(status for _, status in first)[500]
    (line,) = (line for line in metrics.splitlines() if '"candidate_errors_bad"' in line)
    assert line.startswith("envoy_http_lua_sluice_users{")
    assert f'rollout="{candidate.name}_2"' in line
    assert line.endswith(f" {failed}")
    assert "user-1" not in metrics
    seen = world.headers_seen(stable.name.removeprefix(world.prefix))
    assert {one["x-sluice-user"] for one in seen if "x-sluice-user" in one} == set(USERS)
