"""A shadow that reads nothing does not delay stable on the Kubernetes backend."""

import os
import signal
from pathlib import Path

from sluice_operator.gateway.upstreams import MAX_LARGE_COPIES
from support.eventually import eventually
from support.gateway.kubernetes_world import kubernetes_world


def test_large_requests_are_mirrored_and_never_wait_for_the_shadow(tmp_path):
    def ask():
        answer = world.client.post(
            f"{world.url}/v2/models/loans/infer", content=b"x" * (8 << 20), timeout=10
        )
        return answer.raise_for_status().headers["x-request-id"]

    with kubernetes_world(tmp_path) as world:
        world.settle(world.both(mirror=100))
        first = ask()
        eventually((Path(world.two.uri) / "received.jsonl").exists)
        shadow = world.engine.servers["model-loans-two"].pid
        os.kill(shadow, signal.SIGSTOP)
        try:
            later = [ask() for _ in range(MAX_LARGE_COPIES + 2)]
        finally:
            os.kill(shadow, signal.SIGCONT)
        assert list(dict(world.seen_by(world.one))) == [first, *later]
