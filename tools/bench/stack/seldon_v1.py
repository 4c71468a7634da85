"""Test Sluice on the installed Seldon Core 1, including while a replica crashes.

`SLUICE_STACK_SELDON=1.17.1 python tools/bench/stack/seldon_v1.py`

Requires the node with all images (`make node-up parts`), the `sluice` namespace, Istio's CRDs, and
Seldon's operator, installed as in docs/get-started/install.md. On two cores, set a small
`executor.resources.cpuRequest`. An Envoy that follows the VirtualServices replaces Istio.

Every revision has two replicas, and users send 40 requests per second. This measures:

- the time from `helm install` to the first response of a small model that needs no training;
- a shadow that is proven better by labels that arrive ten seconds after the predictions,
  while one of its replicas crashes repeatedly;
- a healthy canary, and the number of requests that failed during it;
- a canary whose replica crashes under load, and one that fails ten times as often as stable while a
  replica is in a crash loop, so that Seldon moves no traffic. Each is timed from its first error to
  its last response of any kind.

Prints the claims and writes build/bench/seldon-RELEASE.json. Exits with 1 if a claim does not hold.
"""

import json
import os
import sys
import tempfile
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from rollouts import MODEL, ROOT, Site, Trial
from seldon import FLAWLESS, HONEST, LATE_SECONDS, clock
from support.eventually import eventually  # type: ignore[import-not-found]
from support.local.packages import COMMON  # type: ignore[import-not-found]
from support.stack.image_pod import KubectlError, kubectl  # type: ignore[import-not-found]
from support.stack.installation import (  # type: ignore[import-not-found]
    FILES,
    NAMESPACE,
    REAL_SELDON,
    Stack,
    is_seldon_v1,
    kubeconfig_in,
)
from support.stack.packages import Shelf  # type: ignore[import-not-found]
from support.stack.rollout import Deployment  # type: ignore[import-not-found]
from support.stack.training import Trainer  # type: ignore[import-not-found]
from support.stack.users import Plan, Users  # type: ignore[import-not-found]

URL = f"http://ingress/seldon/{NAMESPACE}/{{model}}/v2/models/model/infer"
PACKAGES_SECRET = "sluice-object-store-rclone"
TARGET_SECONDS = 60.0
WITHIN_SECONDS = 600.0

Claims = Iterator[tuple[str, bool]]


def main() -> int:
    """Measure, print and save the results. Return 1 if a claim does not hold."""
    if not is_seldon_v1():
        print(f"Skipped: {REAL_SELDON} is not set to a Seldon Core 1 release.")
        return 0
    claims = []
    with tempfile.TemporaryDirectory(prefix="sluice-seldon-") as folder:
        for sentence, holds in measure(Path(folder)):
            print(f"{'holds' if holds else 'FAILS'}: {sentence}", flush=True)
            claims.append({"claim": sentence, "holds": holds})
    target = ROOT / "build" / "bench" / f"seldon-{os.environ[REAL_SELDON]}.json"
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(json.dumps({"claims": claims}, indent=2) + "\n")
    return 0 if all(one["holds"] for one in claims) else 1


def measure(folder: Path) -> Claims:
    """Install the stack and run every scenario in turn."""
    stack = Stack(kubeconfig=kubeconfig_in(folder))
    start_ingress(stack)
    took, shelf = clock(), Shelf(trainer=Trainer(stack=stack, folder=folder))
    stack.install()
    stack.await_ready()
    deployment = Deployment(stack=stack, name=MODEL, replicas=2, v1_secret=PACKAGES_SECRET)
    deployment.apply(guess := shelf.lay("guess", guess=True))
    users = Users(stack=stack, plan=replace(FLAWLESS, url=URL, labels=True, late=LATE_SECONDS))
    users.start()
    try:
        eventually(lambda: any(code == 200 for _, code in users.totals()), WITHIN_SECONDS, every=1)
        seconds = took()
        yield (
            (
                f"from `helm install` to the first prediction: {seconds} s,"
                f" at most {WITHIN_SECONDS:.0f} s"
            ),
            seconds <= WITHIN_SECONDS,
        )
        deployment.await_phase("Healthy", guess)
        good, narrow = shelf.lay("good"), shelf.lay("narrow", (COMMON, "b"))
        site = Site(
            deployment=deployment, users=users, trainer=shelf.trainer, good=good, narrow=narrow
        )
        for story in (try_shadow, try_canary, try_crashing_canary, try_bad_canary, ask_doctor):
            yield from story(site)
    finally:
        with suppress(KubectlError):  # a scenario can abort while the users are stopped
            users.stop()


def start_ingress(stack: Stack) -> None:
    """Start the Envoy that replaces Istio."""
    script = ROOT / "tests" / "support" / "seldon_one" / "ingress.py"
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "ingress"}}
    stack.apply(head | {"data": {script.name: script.read_text()}})
    kubectl("apply", "-n", NAMESPACE, "-f", str(FILES / "ingress.yaml"))
    stack.await_rolled_out("deployment/ingress")


def try_shadow(site: Site) -> Claims:
    """Prove the better model with mirrored requests and delayed labels, with one replica down."""
    took = clock()
    replace(site.deployment, least_shadow="75s").apply(site.good, shadow=True)
    with lose_replica(site, site.good, site.users.plan):
        ended = eventually(lambda: site.ended(site.good), WITHIN_SECONDS, every=1)
    story = "shadow with late labels, one replica in a crash loop"
    yield f"{story}: {ended['outcome']} after {took()} s", ended["outcome"] == "Promoted"
    yield count_failures(site.users.totals())


def try_canary(site: Site) -> Claims:
    """Roll out a candidate that is as good as stable."""
    took, before = clock(), site.users.totals()
    trial = site.tried(1, bad=False)
    yield f"canary: {trial.outcome} after {took()} s", trial.outcome == "Promoted"
    yield count_failures(site.users.totals() - before)


def try_crashing_canary(site: Site) -> Claims:
    """Crash a model server under load. Its executor fails requests until the Pod is unready."""
    uri = site.trainer.copied(site.good, "crashing")
    site.deployment.apply(uri, trial="5m")
    with crash(await_replica(site, uri)):
        trial = site.followed(uri, 1, bad=True)
    yield judge_rollback("a canary whose replica crashes under load", trial)


def try_bad_canary(site: Site) -> Claims:
    """Roll out a candidate that fails ten times as often once one of its replicas is down."""
    site.deployment.apply(site.narrow, trial="5m")
    with lose_replica(site, site.narrow, replace(HONEST, url=URL)):
        trial = site.followed(site.narrow, 1, bad=True)
    yield judge_rollback("ten times the errors, one replica in a crash loop", trial)


def judge_rollback(story: str, trial: Trial) -> tuple[str, bool]:
    """Check that a candidate was rolled back in time."""
    seconds = trial.seconds or float("inf")
    took = f"first error to the last response: {seconds:.1f} s, at most {TARGET_SECONDS:.0f} s"
    holds = trial.outcome == "RolledBack" and seconds <= TARGET_SECONDS
    return f"{story}: {trial.outcome}, {took}", holds


def ask_doctor(site: Site) -> Claims:
    """Check that `sluice doctor` accepts an installation that follows the docs."""
    said = site.deployment.stack.sluice("doctor", "--namespace", NAMESPACE)
    if said.returncode:
        print(said.stdout)
    yield f"`sluice doctor` exits with {said.returncode}", said.returncode == 0


def count_failures(seen: Counter[tuple[str, int]]) -> tuple[str, bool]:
    """Count the failures in responses that are grouped by revision and status."""
    failed = {answer: count for answer, count in seen.items() if answer[1] != 200}
    which = f": {failed}" if failed else ""
    return (
        f"{sum(failed.values())} of {seen.total():,} requests failed meanwhile{which}",
        not failed,
    )


def await_replica(site: Site, uri: str) -> str:
    """Wait until a candidate is being analysed, and return its newest Pod."""

    def find_analysed() -> str:
        status = site.deployment.status()
        candidate = status.get("candidate") or {}
        is_analysed = candidate.get("uri") == uri and status["step"]["index"] == 1
        return str(candidate["name"]) if is_analysed else ""

    selector = f"version={eventually(find_analysed, WITHIN_SECONDS, every=0.5)}"
    listed = ("-l", selector, "--sort-by=.metadata.creationTimestamp", "-o", "name")
    return str(kubectl("get", "pods", "-n", NAMESPACE, *listed).split()[-1])


@contextmanager
def lose_replica(site: Site, uri: str, plan: Plan) -> Iterator[None]:
    """Stop the users, put a candidate replica into a crash loop, and start new users.

    Under load, the first crash would end the attempt before Seldon notices the missing replica.
    """
    pod = await_replica(site, uri)
    kubectl("delete", "pod,configmap", site.users.name, "-n", NAMESPACE)  # waits until deleted
    with crash(pod):
        read = ("get", "-n", NAMESPACE, pod, "-o", "json")
        eventually(lambda: "CrashLoopBackOff" in kubectl(*read), 120, every=1)
        replace(site.users, plan=plan).start()
        yield


@contextmanager
def crash(pod: str) -> Iterator[None]:
    """Kill a Pod's model server every time it starts."""
    over = threading.Event()

    def kill() -> None:
        while not over.is_set():
            with suppress(KubectlError):  # Kubernetes waits before it starts the container again
                kubectl("exec", "-n", NAMESPACE, pod, "-c", "model", "--", "sh", "-c", "kill 1")
            over.wait(3)

    thread = threading.Thread(target=kill)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


if __name__ == "__main__":
    sys.exit(main())
