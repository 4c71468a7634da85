"""Check that replicas follow the load  without failing requests.

`SLUICE_STACK_SELDON=2.6.0 python tools/bench/stack/autoscaling.py [--quick]`, or the same with
`SLUICE_STACK_BACKEND=Kubernetes`

The requirements are those of `seldon.py`. If the cluster has no external metrics API,
`tests/support/stack/metrics_api.py` replaces prometheus-adapter. The model sleeps instead of
computing, so that a small node can run several busy replicas.

A serving deployment gets `spec.autoscaling`, and the load rises. A candidate gets half of the load
and is withdrawn. The load falls, and a new revision takes all traffic at once. `--quick` omits both
candidates. Writes build/bench/autoscaling-RELEASE.json, and exits with 1 if a request fails.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

import pandas as pd
from claims import write_result
from support.eventually import eventually  # type: ignore[import-not-found]
from support.gateway.users import (  # type: ignore[import-not-found]
    HEAD,
    Answer,
    Users,
    describe_failures,
    install_stack,
    upload_model,
)
from support.stack.image_pod import kubectl  # type: ignore[import-not-found]
from support.stack.installation import (  # type: ignore[import-not-found]
    BACKEND,
    HAS_SELDON,
    NAMESPACE,
    REAL_SELDON,
    Stack,
    kubeconfig_in,
    make_room,
    take_away,
)
from support.stack.metrics_adapter import (  # type: ignore[import-not-found]
    API_SERVICE,
    serve_metrics,
)
from support.stack.training import Trainer  # type: ignore[import-not-found]

NAME = "scaled"
MODEL_SECONDS = 0.15
MAX_REPLICAS = 3
SCALING = {"maxReplicas": MAX_REPLICAS, "targetInFlight": "0.24", "scaleDownDelay": "15s"}
LOW_RATE, HIGH_RATE = 1.0, 5.0
"""Requests per second. The high rate is three quarters of one replica's capacity."""
HALF = {"type": "Canary", "ungated": True, "steps": [{"setWeight": 50}, {"pause": {}}]}
SETTLE_SECONDS = 10
"""The wait after a stage, to catch errors that its last change causes."""


@dataclass(kw_only=True)
class Run:
    """The deployment, its users, and what was measured."""

    stack: Stack
    users: Users
    rows: list[dict[str, Any]] = field(default_factory=list)

    def apply(self, uri: str, **more: Any) -> None:
        """Apply the deployment. A candidate stays at half of the traffic."""
        spec = {"model": {"uri": uri, "requirements": ["sluice"]}, "strategy": HALF, "gates": []}
        self.stack.apply(HEAD | {"metadata": {"name": NAME}, "spec": spec | more})

    def read_status(self) -> Any:
        """Return the ModelDeployment's status."""
        return self.stack.get("modeldeployment", NAME).get("status", {})

    def read_limit(self) -> str:
        """Return the reason of the `ScalingLimited` condition."""
        conditions = self.read_status()["conditions"]
        return next(str(one["reason"]) for one in conditions if one["type"] == "ScalingLimited")

    def count_replicas(self, role: str = "stable") -> int:
        """Return the replicas of a revision's own servers, or 0 until Seldon has loaded all."""
        name = self.read_status()[role]["name"]
        if not HAS_SELDON:
            return int(
                self.stack.get("deployment", f"model-{name}")["status"].get("readyReplicas", 0)
            )
        model = self.stack.get("model", name)
        ready = all(one["status"] == "True" for one in model["status"]["conditions"])
        return (
            int(model["status"]["replicas"]) if ready and model["spec"].get("server") == name else 0
        )

    def measure(self, stage: str, is_over: Callable[[], object]) -> None:
        """Wait for a stage to end, and record the responses since the previous stage."""
        began = time.monotonic()
        eventually(is_over, within=420, every=2.0)
        seconds = round(time.monotonic() - began)
        time.sleep(SETTLE_SECONDS)
        self.note(stage, seconds, self.users.take_answers())

    def note(self, stage: str, seconds: int, answers: list[Answer]) -> None:
        """Record one row and print it immediately."""
        row = {
            "stage": stage,
            "seconds": seconds,
            "requests": len(answers),
            "slowest_seconds": round(max((one.seconds for one in answers), default=0), 2),
            "failed": describe_failures(answers),
        }
        self.rows.append(row)
        print(row, flush=True)


def main() -> int:
    """Measure, print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="without candidates")
    quick, release = parser.parse_args().quick, os.environ.get(REAL_SELDON, BACKEND or "double")
    has_adapter = bool(kubectl("get", "apiservice", API_SERVICE, "--ignore-not-found"))
    with tempfile.TemporaryDirectory(prefix="sluice-autoscaling-") as folder:
        stack = Stack(kubeconfig=kubeconfig_in(Path(folder)))
        make_room()
        try:
            users = Users(client=install_stack(stack), deployment=NAME, rate=LOW_RATE)
            run, trainer = Run(stack=stack, users=users), Trainer(stack=stack, folder=Path(folder))
            with nullcontext() if has_adapter else serve_metrics(stack):
                play(run, trainer, quick=quick)
            kubectl("delete", "modeldeployment", NAME, "-n", NAMESPACE)
        finally:
            take_away()
    requests = sum(row["requests"] for row in run.rows)
    claim = f"all {requests:,} requests are answered while replicas go from 1 to 3 and back"
    claims = {claim: requests > 0 and not any(row["failed"] for row in run.rows)}
    return write_result(f"autoscaling-{release}", claims, real_adapter=has_adapter, rows=run.rows)


def play(run: Run, trainer: Trainer, *, quick: bool) -> None:
    """Run all stages."""
    uri = upload_model(trainer, NAME, wait)
    run.apply(uri)
    eventually(lambda: run.read_status().get("phase") == "Healthy", within=300, every=2.0)
    with run.users.running():
        run.apply(uri, autoscaling=SCALING)
        run.measure("autoscaling is turned on", lambda: run.count_replicas() == 1)
        run.users.rate = HIGH_RATE
        run.measure("the load rises", lambda: run.count_replicas() == MAX_REPLICAS)
        run.measure("the bound is reported", lambda: run.read_limit() == "MaxReplicasReached")
        if not quick:
            try_candidate(run, uri, trainer.copied(uri, "candidate"))
        run.users.rate = LOW_RATE
        run.measure("the load falls", lambda: run.count_replicas() == 1)
        if not quick:
            replace_stable(run, trainer.copied(uri, "successor"))
    if late := run.users.take_answers():
        run.note("the last answers", 0, late)


def try_candidate(run: Run, stable: str, candidate: str) -> None:
    """Check that the candidate, and later stable again, has all replicas when it gets traffic."""
    run.apply(candidate, autoscaling=SCALING)
    run.measure(
        "a candidate gets half", lambda: run.read_status()["traffic"].get("observedWeight") == 50
    )
    assert run.count_replicas("candidate") == MAX_REPLICAS
    run.apply(stable, autoscaling=SCALING)
    run.measure("it is withdrawn", lambda: not run.read_status().get("candidate"))
    assert run.count_replicas() == MAX_REPLICAS


def replace_stable(run: Run, uri: str) -> None:
    """Move all users to newly started Pods, so that no retry can reach another revision."""
    run.apply(uri, autoscaling=SCALING, strategy={"type": "Immediate", "ungated": True})
    run.measure("a new revision takes over", lambda: run.read_status()["stable"]["uri"] == uri)


def wait(rows: pd.DataFrame) -> pd.DataFrame:
    """Sleep, to simulate the work of one model call."""
    time.sleep(MODEL_SECONDS)
    return rows


if __name__ == "__main__":
    sys.exit(main())
