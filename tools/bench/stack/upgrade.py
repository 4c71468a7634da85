"""Upgrade a running installation of commit 093ff8c80 during a canary, under load.

`python tools/bench/stack/upgrade.py`

Follows docs/operations/upgrade.md, with NetworkPolicies enforced. Needs the test node with the
images of `make parts`, and `tools/node/node build network-policies`. The earlier charts, images and
model packages are built from Git.
Set `SLUICE_STACK_SELDON=2.6.0`, with the requirements of `seldon.py`, because
the double of Seldon does not replace the Pods of a changed Server.
Writes build/bench/upgrade-RELEASE.json, and exits with 1 if a claim does not hold.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

from claims import print_claims, write_result
from support.eventually import eventually  # type: ignore[import-not-found]
from support.gateway.users import VALUES, Users  # type: ignore[import-not-found]
from support.house import ROOT  # type: ignore[import-not-found]
from support.local.packages import COMMON, RARE  # type: ignore[import-not-found]
from support.nodes.load import RATE, Load  # type: ignore[import-not-found]
from support.nodes.site import SERVERS, Site  # type: ignore[import-not-found]
from support.stack.add_ons import enforcing_policies  # type: ignore[import-not-found]
from support.stack.image_pod import NODE, kubectl  # type: ignore[import-not-found]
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
from support.stack.training import BUCKET, Trainer  # type: ignore[import-not-found]

COMMIT = "093ff8c80"
NAME = "upgraded"
IMAGES = {
    "operator": ("operator", "operator.image"),
    "ledger": ("packages/ledger", "ledger.image"),
    "serving": ("packages/serving", "seldon.server.image"),
    "mlflow": ("tools/images/mlflow", "mlflow.image"),
    "components": ("components", "operator.monitor.image"),
}
"""The folder of each image's Dockerfile in that commit, and the Helm value that selects it."""
SETTINGS = "--set=" + ",".join((*VALUES, "seldon.server.replicas=3", "seldon.gateway.replicas=2"))
EARLIER_CREDENTIALS = "--set=seldon.packages.credentials.name=sluice-object-store"
"""Keeps the model servers' store user until the object store knows the read-only one."""
OUTSIDE_LABELS = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "outside-labels"},
    "spec": {
        "podSelector": {"matchLabels": {"app.kubernetes.io/name": "ledger"}},
        "ingress": [{"from": [{"ipBlock": {"cidr": "192.168.0.0/16"}}]}],
    },
}
"""Lets this machine send labels to the ledger's NodePort."""
WRITE_PACKAGES = """
import pathlib, sys, types
from support.stack import packages as stack_packages
stack_packages.Shelf.copy = lambda *_: None
shelf = stack_packages.Shelf(trainer=types.SimpleNamespace(folder=pathlib.Path(sys.argv[1])))
shelf.lay("stable"), shelf.lay("candidate")
"""
GATES = [{"name": "slo", "metric": "ErrorRate", "comparison": "Absolute", "margin": "0.05"}]
STEPS = [{"setWeight": 50}, {"approval": {}}, {"analysis": {"gates": ["slo"], "maxDuration": "9m"}}]
"""The approval keeps the canary running until the upgrade is complete."""


def main() -> int:
    """Measure, print and save the results."""
    with tempfile.TemporaryDirectory(prefix="sluice-upgrade-") as name:
        folder = Path(name)
        earlier = build_earlier_release(folder / "earlier")
        stack = Stack(kubeconfig=kubeconfig_in(folder))
        make_room()
        try:
            with enforcing_policies(stack.kubeconfig):
                claims, figures = play(Shelf(trainer=Trainer(stack=stack, folder=folder)), earlier)
        finally:
            take_away()
    release = os.environ.get(REAL_SELDON, "double")
    return write_result(f"upgrade-{release}", claims, **figures, seconds=stack.seconds)


def play(shelf: Shelf, earlier: Path) -> tuple[dict[str, bool], dict[str, Any]]:
    """Install the earlier release and upgrade it. Return the claims and the clients' figures."""
    stack = shelf.trainer.stack
    site, tags = Site(stack=stack), (f"--set={key}.tag={COMMIT}" for _, key in IMAGES.values())
    stack.install(
        SETTINGS, *tags, f"--set=object-store.buckets.image.tag={COMMIT}", checkout=earlier
    )
    stack.apply(OUTSIDE_LABELS)
    site.await_replicas()
    stable, candidate = upload_earlier_packages(earlier, shelf)
    apply(stack, stable).await_phase("Healthy", stable)
    with site.connect("sluice-gateway") as gateway, site.connect("sluice-ledger") as ledger:
        users = Users(client=gateway, deployment=NAME, rate=RATE)
        with users.running():  # until kube-proxy has the NodePort
            eventually(lambda: {one.status for one in users.take_answers()} == {200}, 120, 1.0)
        users.take_answers()
        load = Load(stack=stack, users=users, ledger=ledger)
        with load.running():
            claims = dict(print_claims(upgrade(site, candidate)))
            claims |= print_claims(isolate(stack, shelf))
        figures = load.summarize()
        print(json.dumps(figures, indent=1), flush=True)
        lost = ("failed requests", "lost labels", "lost predictions")
        claims |= print_claims((f"0 {one}", figures[one] == 0) for one in lost)
        claims |= print_claims(roll_back(stack, shelf, users))
    kubectl("delete", "modeldeployment", NAME, "-n", NAMESPACE)
    return claims, figures


def build_earlier_release(folder: Path) -> Path:
    """Check out the commit, and load its images into the node with the commit as their tag."""
    subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, folder], check=True)
    subprocess.run(["git", "-C", folder, "checkout", "--quiet", COMMIT], check=True)
    for image, (place, _) in IMAGES.items():
        reference, dockerfile = f"sluice-{image}:{COMMIT}", folder / place / "Dockerfile"
        subprocess.run([NODE, "image", folder, reference, "-f", dockerfile], check=True)
    subprocess.run([folder / "tests/images/stand-ins/build", "envoy"], check=True)  # the gateway
    return folder


def upload_earlier_packages(earlier: Path, shelf: Shelf) -> list[str]:
    """Write two packages with the earlier code, and return their URIs."""
    paths = (*earlier.glob("*/src"), *earlier.glob("*/*/src"), earlier / "tests")
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, paths))}
    folder, names = shelf.trainer.folder, ("stable", "candidate")
    subprocess.run([sys.executable, "-c", WRITE_PACKAGES, folder], env=environment, check=True)
    for name in names:
        shelf.copy(folder / name, f"earlier/{name}")
    return [f"s3://{BUCKET}/earlier/{name}" for name in names]


def apply(stack: Stack, uri: str) -> Deployment:
    """Apply a ModelDeployment that uses only fields of the earlier release."""
    spec = {
        "model": {"uri": uri, "requirements": ["sluice"], "replicas": 2},
        "strategy": {"type": "Canary", "steps": STEPS},
        "gates": GATES,
        "rollback": {"bake": "0s"},
    }
    head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    stack.apply(head | {"metadata": {"name": NAME}, "spec": spec})
    return Deployment(stack=stack, name=NAME)


def upgrade(site: Site, candidate: str) -> Iterator[tuple[str, bool]]:
    """Start a canary, upgrade, and let the new operator finish the canary."""
    stack = site.stack
    deployment = apply(stack, candidate)
    eventually(lambda: deployment.status().get("traffic", {}).get("observedWeight") == 50, 300, 1.0)
    before = deployment.await_phase("Progressing", candidate)
    credentials = read_credentials(stack)
    yield "the earlier images run", count_earlier_containers() > 0
    with stack.timed("upgrade"):
        stack.install(SETTINGS, EARLIER_CREDENTIALS)
        eventually(lambda: count_earlier_containers() == 0, within=900, every=2.0)
        site.await_replicas()
    with stack.timed("read-only user"):
        stack.install(SETTINGS)
        eventually(lambda: read_store_secrets() == {"sluice-object-store-reader"}, 600, 2.0)
        site.await_replicas()
    with stack.timed("routes verified"):  # the status may have no observed weight yet
        after = eventually(lambda: read_verified(deployment), within=60, every=1.0)
    print(describe_attempt(before), "->", describe_attempt(after))
    for one in stack.get("rolloutrun", f"{NAME}-{before['attempt']}")["status"]["decisions"]:
        print(one["at"], one["reason"], one.get("message", ""))
    yield "the same attempt continues", describe_attempt(after) == describe_attempt(before)
    yield "the credentials are kept", credentials <= read_credentials(stack)
    yield "the CLI approves the canary", run(stack, "rollout", "promote", NAME)
    promoted = deployment.await_phase("Healthy", candidate)
    yield "the canary is promoted", promoted["stable"]["name"] == before["candidate"]["name"]
    for attempt in range(1, before["attempt"] + 1):
        replay = ("rollout", "replay", NAME, f"--attempt={attempt}")
        yield f"attempt {attempt} replays exactly", run(stack, *replay)
    yield "the doctor finds no failure", run(stack, "doctor")


def isolate(stack: Stack, shelf: Shelf) -> Iterator[tuple[str, bool]]:
    """Adopt the new default isolation, and promote a model on its own Server."""
    patch = json.dumps({"spec": {"backend": {"isolation": "Auto"}}})
    kubectl("patch", "modeldeployment", NAME, "-n", NAMESPACE, "--type=merge", "--patch", patch)
    uri = shelf.lay("later")
    deployment = Deployment(stack=stack, name=NAME, replicas=2)
    deployment.apply(uri)
    name = deployment.await_phase("Healthy", uri, within=600)["stable"]["name"]
    yield (
        "the next model has its own Server",
        stack.get("model", name)["spec"]["server"] != "sluice",
    )


def roll_back(stack: Stack, shelf: Shelf, users: Users) -> Iterator[tuple[str, bool]]:
    """Roll out a model that fails on the users' requests."""
    uri = shelf.lay("narrow", regions=(COMMON, "b"))
    deployment = Deployment(stack=stack, name=NAME, replicas=2)
    stable, users.region = deployment.status()["stable"]["name"], RARE
    with users.running():
        deployment.apply(uri)
        status = deployment.await_phase("RolledBack", uri)
    yield "a bad candidate is rolled back", status["stable"]["name"] == stable
    label = f"--selector=seldon-server-name={status['history'][-1]['revision']['name']}"
    claims = ("get", "pvc", label, "-n", NAMESPACE, "-o=name")
    yield "its volumes are deleted", eventually(lambda: not kubectl(*claims), 180, 2.0)


def read_credentials(stack: Stack) -> set[tuple[str, str, str]]:
    """Return the tokens and passwords, without the ledger's lists of digests, which can grow."""
    return {
        (name, key, value)
        for name in ("sluice-ledger", "sluice-object-store")
        for key, value in stack.secret(name).items()
        if not key.startswith("tokens")
    }


def read_store_secrets() -> set[str]:
    """Return the Secrets from which the Pods of the model servers get their store user."""
    names = "-o=jsonpath={..containers[?(@.name=='rclone')].env[*].valueFrom.secretKeyRef.name}"
    return set(kubectl("get", "pods", "-n", NAMESPACE, "-l", SERVERS, names).split())


def read_verified(deployment: Deployment) -> dict[str, Any] | None:
    """Return the status if the router reports the canary's weight. Otherwise print why not."""
    status: dict[str, Any] = deployment.status()
    if (status["phase"], status["traffic"].get("observedWeight")) == ("Progressing", 50):
        return status
    print(*(one["message"] for one in status["conditions"] if one["type"] == "TrafficVerified"))
    return None


def describe_attempt(status: dict[str, Any]) -> tuple[object, ...]:
    """Return what an upgrade must not change."""
    names = (status[role]["name"] for role in ("stable", "candidate"))
    return status["attempt"], *names, status["traffic"]["observedWeight"], len(status["history"])


def count_earlier_containers() -> int:
    """Return how many containers still use an image of the earlier release."""
    images = kubectl("get", "pods", "-n", NAMESPACE, "-o=jsonpath={..spec.containers[*].image}")
    return int(images.count(f":{COMMIT}"))


def run(stack: Stack, *arguments: str) -> bool:
    """Run the current CLI, and return whether it succeeded. Print the output if it did not."""
    done = stack.sluice(*arguments, "-n", NAMESPACE)
    if done.returncode:
        print(done.stdout, done.stderr, flush=True)
    return bool(done.returncode == 0)


if __name__ == "__main__":
    sys.exit(main())
