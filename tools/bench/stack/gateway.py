"""Measure errors while Seldon Core 2 server Pods terminate, with and without Sluice's gateway.

`SELDON_MESH=http://127.0.0.1:9000 … python tools/bench/stack/gateway.py`

tests/contracts/seldon/README.md lists the variables for the real Seldon. Here, the Server named by
SELDON_PAIR has three Pods. SELDON_DRAIN_REPLICA is a shell command like SELDON_STOP_REPLICA. It
does what the hooks do that Kubernetes calls before a Pod terminates. SELDON_START_REPLICA returns
when the Pod is ready.

Two models with two replicas each (three on 2.10, as Sluice places them) share an Experiment's
traffic. Users send 40 requests per second each to Seldon's Envoy and to the gateway. Every Pod is
killed in turn, and then again after being drained. Writes build/bench/gateway-RELEASE.json.
Exits with 1 if a request through the gateway fails.
"""

import json
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import httpx

ROOT = Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "tests"))

from sluice_kube.resources import SELDON_MODEL  # noqa: E402
from sluice_operator.backend.local.free_ports import PortPool  # noqa: E402
from support.eventually import eventually  # type: ignore[import-not-found]  # noqa: E402
from support.local.users import Users  # type: ignore[import-not-found]  # noqa: E402
from support.seldon.double_real import real_world  # type: ignore[import-not-found]  # noqa: E402
from support.seldon.double_world import (  # type: ignore[import-not-found]  # noqa: E402
    INPUT,
    SeldonWorld,
    shell,
)
from support.seldon.gateway import (  # type: ignore[import-not-found]  # noqa: E402
    gateway_config,
    running_envoy,
)
from support.seldon_double.release import RELEASES  # type: ignore[import-not-found]  # noqa: E402

PODS = 3
RATE = 40.0
AWAY_SECONDS = 3.0
CALM_SECONDS = 5.0
"""The wait between one Pod's return and the next termination, as in `kubectl drain` retries."""
MODEL_SECONDS = 0.02
"""The model's response time."""


def main() -> int:
    """Measure, print and save the results. Return 1 if a request through the gateway failed."""
    release = os.environ.get("SELDON_VERSION", "2.6.0")
    port = PortPool().acquire()
    seldon = httpx.URL(os.environ["SELDON_MESH"])
    with tempfile.TemporaryDirectory(prefix="sluice-gateway-") as name:
        folder = Path(name)
        world = real_world(RELEASES[release], folder)
        world.prefix = f"g{int(time.time())}-"
        with running_envoy(gateway_config(port, seldon.port or 80), folder / "envoy.json"):
            model = divided(world, replicas=2 if release == "2.6.0" else PODS)
            urls = [f"{at}/v2/models/{model}/infer" for at in (f"http://127.0.0.1:{port}", seldon)]
            rows = [lost(world, model, fate, urls) for fate in ("killed", "drained")]
        world.clear()
    claims = [{"claim": told(row), "holds": not row["failed"]} for row in rows]
    target = ROOT / "build" / "bench" / f"gateway-{release}.json"
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(json.dumps({"rows": rows, "claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def divided(world: SeldonWorld, replicas: int) -> str:
    """Deploy a model that sends half of its traffic to another one."""
    stable, candidate = (
        world.model_of_pair(name, replicas, delay_seconds=MODEL_SECONDS)
        for name in ("stable", "candidate")
    )
    world.split(stable, candidate, 50)
    return str(stable)


def lost(world: SeldonWorld, model: str, fate: str, urls: list[str]) -> dict[str, Any]:
    """Return the responses that users received while each Pod was down once."""
    through, direct = (Users(url=url, say=lambda _: INPUT, per_second=RATE) for url in urls)
    with through, direct:
        for index in range(PODS):
            if fate == "drained":
                shell(f"{os.environ['SELDON_DRAIN_REPLICA']} {index}")
            world.pair.stop(index)
            time.sleep(AWAY_SECONDS)
            world.pair.start(index)
            time.sleep(1)
            eventually(lambda: world.is_true(SELDON_MODEL, model), within=300, every=0.5)
            time.sleep(CALM_SECONDS)
    row = {"fate": fate, **seen(through), "direct": seen(direct)}
    print(told(row), flush=True)
    return row


def seen(users: Users) -> dict[str, Any]:
    """Return the number of requests, those that no model served, and the highest latency."""
    slowest = max(one.at - one.sent for one in users.answers)
    failed = sum(not one.is_good for one in users.answers)
    return {"requests": len(users.answers), "failed": failed, "slowest_seconds": round(slowest, 2)}


def told(row: dict[str, Any]) -> str:
    """Describe the results of one type of termination."""
    other = row["direct"]
    return (
        f"server Pods {row['fate']}: {row['failed']:,} of {row['requests']:,} requests failed"
        f" through the gateway, the slowest took {row['slowest_seconds']} s;"
        f" {other['failed']:,} of {other['requests']:,} through Seldon's Envoy"
    )


if __name__ == "__main__":
    sys.exit(main())
