"""Test Sluice on the installed Seldon Core 2: first response, rollouts and Pod failures.

`SLUICE_STACK_SELDON=2.10.2 python tools/bench/stack/seldon.py`

Requires the node with all images (`make node-up parts`), and the Seldon Core 2 operator and CRDs in
its `sluice` namespace (docs/get-started/install.md). The variable specifies their release. Without
it, the test double replaces Seldon. `SLUICE_STACK_VALUES` can name a file of extra values.

Users send 40 requests per second to the gateway, and a 50% candidate serves half. This measures:

- the time from `helm install` to the first response of a small model that needs no training;
- a shadow that is proven better by labels that arrive ten seconds after the predictions;
- a healthy canary, and one that fails ten times as often as stable, from its first error to its
  last response of any kind;
- with two replicas of every model, killing one server Pod and then evicting all of them in turn,
  while a healthy candidate is analysed.

Prints a table and writes build/bench/seldon-RELEASE.json. Exits with 1 on an unexpected failure.
"""

import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from rollouts import (
    CANDIDATE_FAILS,
    MODEL,
    ROOT,
    STABLE_FAILS,
    TICK_SECONDS,
    Site,
    shown,
)
from support.eventually import eventually  # type: ignore[import-not-found]
from support.local.packages import COMMON  # type: ignore[import-not-found]
from support.stack.image_pod import kubectl  # type: ignore[import-not-found]
from support.stack.installation import (  # type: ignore[import-not-found]
    NAMESPACE,
    REAL_SELDON,
    Stack,
    kubeconfig_in,
    make_room,
    take_away,
)
from support.stack.packages import Shelf  # type: ignore[import-not-found]
from support.stack.rollout import Deployment  # type: ignore[import-not-found]
from support.stack.training import Trainer  # type: ignore[import-not-found]
from support.stack.users import Plan, Users  # type: ignore[import-not-found]

SERVERS = 3
"""Pods of model servers: one more than the replicas of a model."""
LATE_SECONDS = 10.0
HONEST = Plan(
    model=MODEL,
    unknown=STABLE_FAILS,
    rare=CANDIDATE_FAILS - STABLE_FAILS,
    every=TICK_SECONDS,
    light=True,
)
FLAWLESS = replace(HONEST, unknown=0.0, rare=0.0)
"""Users whose requests every revision can serve."""


@dataclass(kw_only=True)
class Figures:
    """The measurements, in the form in which they are saved."""

    rows: dict[str, Any] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def note(self, name: str, holds: bool = True, **values: Any) -> None:
        """Record one line and print it immediately."""
        self.rows[name] = values
        told = ", ".join(f"{key} {value}" for key, value in values.items())
        print(f"{'ok' if holds else 'FAILS':5} {name}: {told}", flush=True)
        if not holds:
            self.failures.append(name)


def main() -> int:
    """Measure, print and save the results. Return 1 on an unexpected failure."""
    release = os.environ.get(REAL_SELDON, "double")
    figures = Figures(rows={"seldon": release})
    with installed(figures) as site:
        for story in (shadowed, promoted, taken_back, disturbed):
            story(site, figures)
    target = ROOT / "build" / "bench" / f"seldon-{release}.json"
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(json.dumps(figures.rows, indent=2) + "\n")
    return 1 if figures.failures else 0


@contextmanager
def installed(figures: Figures) -> Iterator[Site]:
    """Install the stack with a weak first model and its users, and remove it afterwards."""
    with tempfile.TemporaryDirectory(prefix="sluice-seldon-") as folder:
        stack = Stack(kubeconfig=kubeconfig_in(Path(folder)))
        make_room()
        try:
            yield settled(stack, Path(folder), figures)
        finally:
            take_away()


def settled(stack: Stack, folder: Path, figures: Figures) -> Site:
    """Serve a model that guesses, and record how long that took from scratch."""
    took, trainer = clock(), Trainer(stack=stack, folder=folder)
    stack.install("--set", f"seldon.server.replicas={SERVERS}")
    stack.await_ready()
    ready, shelf = took(), Shelf(trainer=trainer)
    guess = shelf.lay("guess", guess=True)
    deployment = Deployment(stack=stack, name=MODEL, is_shared=True)
    deployment.apply(guess)
    users = Users(stack=stack, plan=replace(HONEST, labels=True, late=LATE_SECONDS))
    users.start()
    eventually(lambda: any(status == 200 for _, status in users.totals()), within=600, every=0.2)
    figures.note("first answer", seconds=took(), of_them_installing=ready)
    deployment.await_phase("Healthy", guess)
    good, narrow = shelf.lay("good"), shelf.lay("narrow", (COMMON, "b"))
    return Site(deployment=deployment, users=users, trainer=trainer, good=good, narrow=narrow)


def shadowed(site: Site, figures: Figures) -> None:
    """Prove the better model with mirrored requests and delayed labels."""
    took = clock()
    site.deployment.apply(site.good, shadow=True)
    ended = eventually(lambda: site.ended(site.good), within=900, every=0.5)
    figures.note(
        "shadow with late labels",
        ended["outcome"] == "Promoted",
        outcome=ended["outcome"],
        seconds=took(),
        cause=ended["cause"],
    )


def promoted(site: Site, figures: Figures) -> None:
    """Roll out a candidate that is as good as stable."""
    took, trial = clock(), shown(site.tried(1, bad=False))
    holds = trial.outcome == "Promoted"
    figures.note("canary", holds, outcome=trial.outcome, seconds=took(), cause=trial.cause)


def taken_back(site: Site, figures: Figures) -> None:
    """Roll out a candidate that fails ten times as often as stable."""
    trial = shown(site.tried(1, bad=True))
    figures.note(
        "ten times the errors",
        trial.outcome == "RolledBack",
        outcome=trial.outcome,
        seconds_to_last_answer=trial.seconds and round(trial.seconds, 1),
        failed=trial.failed,
        requests=trial.requests,
    )


def disturbed(site: Site, figures: Figures) -> None:
    """Check that users see no errors when server Pods terminate during a healthy rollout."""
    site.users.stop()
    deployment = replace(site.deployment, replicas=2)
    site = replace(site, deployment=deployment, users=replace(site.users, plan=FLAWLESS))
    deployment.apply(str(deployment.status()["stable"]["uri"]))
    eventually(lambda: available(2), within=300, every=1.0)
    site.users.start()
    uri = site.trainer.copied(site.good, "under-way")
    deployment.apply(uri, bake="30s", trial="150s")
    deployment.await_phase("Progressing", uri)
    for name, lose in (("killed", killed), ("evicted", evicted)):
        before = site.users.totals()
        lose(site.deployment.stack)
        time.sleep(5)
        seen = site.users.totals() - before
        failed = {f"{who} {status}": n for (who, status), n in seen.items() if status != 200}
        figures.note(f"server Pods {name}", not failed, requests=seen.total(), failed=failed or 0)
    ended = eventually(lambda: site.ended(uri), within=900, every=0.5)
    holds = ended["outcome"] == "Promoted"
    figures.note("candidate meanwhile", holds, outcome=ended["outcome"], cause=ended["cause"])


def killed(stack: Stack) -> None:
    """Kill one Pod without a graceful shutdown."""
    stack.kill("sluice-0")
    stack.await_rolled_out("statefulset/sluice")


def evicted(stack: Stack) -> None:
    """Evict every Pod as a node drain does, no faster than the disruption budget allows."""
    for number in range(SERVERS):
        stack.evict(f"sluice-{number}")
        time.sleep(2)
        stack.await_rolled_out("statefulset/sluice")


def available(replicas: int) -> bool:
    """Return whether every Model is ready with this many replicas or, on 2.10, one per Pod."""
    models = json.loads(kubectl("get", "models", "-n", NAMESPACE, "-o", "json"))["items"]
    return all(
        one["spec"].get("replicas", 1) >= replicas
        and any(
            condition["type"] == "ModelReady" and condition["status"] == "True"
            for condition in one["status"]["conditions"]
        )
        for one in models
    )


def clock() -> Callable[[], float]:
    """Return a function that gives the seconds elapsed since this call."""
    began = time.monotonic()
    return lambda: round(time.monotonic() - began, 1)


if __name__ == "__main__":
    sys.exit(main())
