"""Test access, outputs and fallback through the gateway, on the installed Seldon Core 2.

`SLUICE_STACK_SELDON=2.6.0 python tools/bench/stack/guarded.py [--network-policy] [--only TEXT]`

The requirements are those of `seldon.py`. `--network-policy` also requires a node that enforces
NetworkPolicies.

One deployment requires tokens throughout. Clients without a valid token try each of its names.
Users then send 20 requests per second, half of them to a candidate that works until its fault
begins. The last candidate has no fault. Writes build/bench/guarded-RELEASE.json, and exits with 1
if a claim fails.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[3] / "tests"))

import httpx
import pandas as pd
from claims import print_claims, write_result
from support.eventually import eventually  # type: ignore[import-not-found]
from support.gateway.identity_provider import IdentityProvider  # type: ignore[import-not-found]
from support.gateway.users import (  # type: ignore[import-not-found]
    HEAD,
    Users,
    describe_failures,
    install_stack,
    upload_model,
)
from support.house import version  # type: ignore[import-not-found]
from support.local.packages import COMMON, REGION, asking  # type: ignore[import-not-found]
from support.stack.image_pod import Container, Pod, kubectl  # type: ignore[import-not-found]
from support.stack.installation import (  # type: ignore[import-not-found]
    NAMESPACE,
    REAL_SELDON,
    Stack,
    kubeconfig_in,
    make_room,
    take_away,
)
from support.stack.rollout import ERRORS, SLO, Deployment, canary  # type: ignore[import-not-found]
from support.stack.training import Trainer  # type: ignore[import-not-found]
from typing_extensions import override

NAME = "guarded"
RATE = 20.0
HEALTHY_SECONDS = 5
MAX_FAULT_SECONDS = 120
LOST_POD = "loses its Pod"
"""This is not the model's fault, so its rollout can continue."""
FALLBACK = {"timeout": "1s", "default": {"value": "0", "datatype": "INT64"}}
LIMITS = {"clients": [{"name": "batch", "requests": 5, "per": "1h"}]}
SERVER_PORTS = (9000, 9500, 9001, 9501, 9007, 5572)
"""MLServer and the agent (each over HTTP and gRPC), the agent's drain hook, and rclone."""
Claims = Iterator[tuple[str, bool]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """A faulty candidate."""

    fault: str
    is_alone: bool = False
    """Whether it has its own Server."""
    has_fallback: bool = True

    @override
    def __str__(self) -> str:
        place = "its own" if self.is_alone else "stable's"
        return f"{self.fault} on {place} Server, with{'' if self.has_fallback else 'out'} fallback"


TRIALS = (
    Trial(fault="raises"),
    Trial(fault="hangs"),
    Trial(fault="hangs", has_fallback=False),
    Trial(fault=LOST_POD, is_alone=True),
    Trial(fault="crashes", is_alone=True),
    Trial(fault="crashes"),
)


@dataclass(kw_only=True)
class Site:
    """The deployment, and the clients that send requests to it."""

    trainer: Trainer
    client: httpx.Client
    provider: IdentityProvider = field(default_factory=IdentityProvider)
    rows: list[dict[str, Any]] = field(default_factory=list)

    @property
    def deployment(self) -> Deployment:
        """The deployment, for reading its status."""
        return Deployment(stack=self.trainer.stack, name=NAME)

    def apply(self, uri: str, trial: str = "9m", **more: Any) -> None:
        """Apply the deployment. A candidate gets half of the users for at least `trial`."""
        spec = {
            "model": {"uri": uri, "requirements": ["sluice"]},
            "strategy": {"type": "Canary", "steps": canary(trial)},
            "gates": [ERRORS, SLO | {"margin": "0.05"}],
            "rollback": {"bake": "0s"},
            "access": {"tokens": {}, "oidc": self.provider.build_oidc(NAME), "limits": LIMITS},
        }
        self.trainer.stack.apply(HEAD | {"metadata": {"name": NAME}, "spec": spec | more})

    def run_token_command(self, *arguments: str) -> str:
        """Return the output of `sluice token`."""
        done = self.trainer.stack.sluice("token", *arguments, "-n", NAMESPACE)
        done.check_returncode()
        return str(done.stdout.strip())

    def ask(
        self, token: str, name: str = NAME, headers: dict[str, str] | None = None
    ) -> httpx.Response:
        """Send one inference request."""
        headers = (headers or {}) | ({"authorization": f"Bearer {token}"} if token else {})
        return self.client.post(f"/v2/models/{name}/infer", json=asking(COMMON), headers=headers)

    def ask_by_grpc(self, token: str, name: str) -> str:
        """Return the `grpc-status` of a model readiness request."""
        message = bytes((0x0A, len(name))) + name.encode()
        headers = ("content-type: application/grpc", "te: trailers", f"seldon-model: {name}")
        command = [
            *("curl", "--silent", "--noproxy", "*", "--http2-prior-knowledge", "--max-time", "10"),
            *(f"-H{one}" for one in (*headers, f"authorization: Bearer {token}")),
            *("--data-binary", "@-", "--dump-header", "-", "--output", os.devnull),
            str(self.client.base_url.join("/inference.GRPCInferenceService/ModelReady")),
        ]
        frame = len(message).to_bytes(5) + message

        def call() -> str:
            said = subprocess.run(command, input=frame, capture_output=True, check=False).stdout
            return "".join(re.findall(r"grpc-status: (\d+)", said.decode()))

        return str(eventually(call))  # curl can lose a response received before the body is sent


def main() -> int:
    """Measure, print and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--network-policy", action="store_true", help="block all other routes")
    parser.add_argument("--only", default="", help="run faults whose description has this text")
    given, release = parser.parse_args(), os.environ.get(REAL_SELDON, "double")
    trials = [one for one in TRIALS if given.only in str(one)]
    with tempfile.TemporaryDirectory(prefix="sluice-guarded-") as folder:
        stack = Stack(kubeconfig=kubeconfig_in(Path(folder)))
        make_room()
        try:
            trainer = Trainer(stack=stack, folder=Path(folder))
            site = Site(trainer=trainer, client=install_stack(stack))
            claims = dict(print_claims(play(site, trials, has_policy=given.network_policy)))
            kubectl("delete", "modeldeployment", NAME, "-n", NAMESPACE)
        finally:
            take_away()
    return write_result(f"guarded-{release}", claims, rows=site.rows)


def play(site: Site, trials: list[Trial], *, has_policy: bool) -> Claims:
    """Run all stages."""
    uri = upload_model(site.trainer, NAME)
    token = site.run_token_command("create", NAME, "shop")
    site.apply(uri)
    stable = site.deployment.await_phase("Healthy", uri)["stable"]["name"]
    eventually(lambda: site.ask(token).is_success, within=60, every=0.5)
    if has_policy:
        yield from check_network_policy(site.trainer.stack)
    yield from check_access(site, token, stable)
    yield from check_outputs(site, token, uri)
    users = Users(client=site.client, deployment=NAME, rate=RATE, token=token)
    for trial in trials:
        yield try_faulty(site, users, trial)
    yield try_healthy(site, users, site.trainer.copied(uri, "healthy"))


def check_network_policy(stack: Stack) -> Claims:
    """Test access from a Pod that no policy selects. The policy stays enabled afterwards."""
    server = stack.get("pod", "sluice-0")["status"]["podIP"]
    gateway, others = "sluice-gateway:80", {f"{server}:{port}" for port in SERVER_PORTS}
    others.add("seldon-mesh:80")

    def find_open() -> set[str]:
        return set(stranger.list_reachable(gateway, *others))

    idle = Container(image=f"sluice-operator:{version()}", command=("sleep", "600"))
    stranger = Pod(namespace=NAMESPACE, name="stranger", main=idle)
    stranger.start()
    install_stack(stack, "seldon.networkPolicy.enabled=false").close()
    eventually(lambda: stranger.phase() == "Running" and gateway in find_open(), every=1.0)
    before = find_open()
    install_stack(stack).close()
    after = find_open()
    kubectl("delete", "pod,configmap", stranger.name, "-n", NAMESPACE, "--wait=false")
    claim = (
        f"of {len(others)} ports of seldon-mesh and a model server, another Pod reaches"
        f" {len(before & others)} without the NetworkPolicy and {len(after & others)} with it"
    )
    yield claim, (before, after) == ({gateway, *others}, {gateway})


def check_access(site: Site, token: str, stable: str) -> Claims:
    """Check rejections for each name and route that Seldon serves, over HTTP and gRPC."""
    batch, sign = site.run_token_command("create", NAME, "batch"), site.provider.sign
    eventually(lambda: site.ask(batch).is_success, within=60, every=0.5)
    limited = [site.ask(batch) for _ in range(20)]
    refusals = [one for one in limited if one.status_code == httpx.codes.TOO_MANY_REQUESTS]
    yield (
        f"a client with 4 requests left gets 429 with Retry-After for {len(refusals)} of 20",
        sum("retry-after" in one.headers for one in refusals) == len(limited) - 4,
    )
    site.run_token_command("revoke", NAME, "batch")
    eventually(lambda: site.ask(batch).status_code == httpx.codes.UNAUTHORIZED, every=0.5)
    bad = [
        *("", "wrong", token[:-8] + "0" * 8, batch),
        site.run_token_command("create", "another", "shop"),
        *(sign("another"), sign(NAME, exp=1), sign(NAME, exp=None), sign(NAME, iss="https://b")),
        *(sign(NAME, alg="none"), IdentityProvider().sign(NAME)),
    ]
    names = (NAME, stable, f"{NAME}.experiment")
    sticky = {"x-seldon-route": site.ask(token).headers["x-seldon-route"]}

    def ask_all(tokens: list[str]) -> list[int | str]:
        statuses: list[int | str] = []
        for one, name in product(tokens, names):
            statuses += [
                site.ask(one, NAME, {"seldon-model": name}).status_code,
                site.ask(one, "open", {"seldon-model": name}).status_code,
                site.ask_by_grpc(one, name),
            ]
        for one in tokens:
            statuses += [site.ask(one, stable).status_code, site.ask(one, NAME, sticky).status_code]
        return statuses

    good, refused = ask_all([token, sign(NAME)]), ask_all(bad)
    answered = sum(one in {200, "0"} for one in good)
    passed = sum(one not in {401, 403, "16", "7"} for one in refused)
    claim = (
        f"{passed} of {len(refused)} requests with a bad token or none pass;"
        f" {answered} of {len(good)} with an API token or a JWT are answered"
    )
    yield claim, (passed, answered) == (0, len(good))


def check_outputs(site: Site, token: str, uri: str) -> Claims:
    """Check that invalid outputs are replaced. The model always predicts 1."""

    def read_outputs() -> dict[str, Any]:
        return {one["name"]: one["data"] for one in site.ask(token).json()["outputs"]}

    before = read_outputs()
    site.apply(uri, outputs={"classes": ["0"], "action": "Replace"})
    after = eventually(lambda: "replaced" in (found := read_outputs()) and found, within=60)
    seen = (before["prediction"], after["prediction"], after["flagged"], after["replaced"])
    yield "a class that `outputs` refuses is replaced and marked", seen == ([1], [0], [1], [1])


def misbehave(rows: pd.DataFrame) -> pd.DataFrame:
    """Trigger the fault that the request names, on each call of a faulty model."""
    match rows[REGION].iloc[0]:
        case "raises":
            raise ValueError(REGION)
        case "hangs":
            time.sleep(3600)
        case "crashes":
            os._exit(137)
        case _:
            pass
    return rows


def try_faulty(site: Site, users: Users, trial: Trial) -> tuple[str, bool]:
    """Send requests until the candidate is rolled back and stable serves them directly again."""
    uri = upload_model(site.trainer, f"faulty-{TRIALS.index(trial)}", misbehave)
    more: dict[str, Any] = {"backend": {"isolation": "Server" if trial.is_alone else "Shared"}}
    more |= {"fallback": FALLBACK} if trial.has_fallback else {}
    site.apply(uri, **more)
    users.region, read_status = COMMON, site.deployment.status
    with users.running():
        eventually(lambda: read_status()["traffic"].get("observedWeight"), within=300, every=1.0)
        stable, candidate = (read_status()[role]["name"] for role in ("stable", "candidate"))
        time.sleep(HEALTHY_SECONDS)
        users.region, began = trial.fault, time.monotonic()
        if trial.fault == LOST_POD:
            lose_pod(site, users.token, candidate)
        else:
            with suppress(AssertionError):
                eventually(lambda: read_status()["phase"] != "Progressing", MAX_FAULT_SECONDS, 1.0)
        seconds = time.monotonic() - began
        if read_status()["phase"] == "Progressing":
            site.trainer.stack.sluice("rollout", "abort", NAME, "-n", NAMESPACE)
        cause = site.deployment.await_phase("RolledBack", uri)["history"][-1]["cause"]
        eventually(lambda: "x-seldon-route" in site.ask(users.token).headers, within=400, every=1.0)
    answers = users.take_answers()
    failed = [one for one in answers if one.status != httpx.codes.OK]
    row = {
        "trial": str(trial),
        "requests": len(answers),
        "by_stable": sum(one.fallback == stable for one in answers),
        "by_default": sum(one.fallback == "default" for one in answers),
        "failed": describe_failures(failed),
        "slowest_seconds": round(max(one.seconds for one in answers), 1),
        "seconds": round(seconds),
        "cause": cause,
    }
    site.rows.append(row)
    print(json.dumps(row), flush=True)
    is_served = not failed if trial.has_fallback else all(one.status >= 500 for one in failed)
    claim = (
        f"a candidate {trial}: {len(failed)} of {len(answers):,} requests fail,"
        f" {row['by_stable']} fall back to stable and {row['by_default']} to the default;"
        f" {'serving again' if trial.fault == LOST_POD else 'rolled back'} after {seconds:.0f} s"
    )
    return claim, is_served and seconds < MAX_FAULT_SECONDS


def lose_pod(site: Site, token: str, candidate: str) -> None:
    """Remove the candidate's Pod, and wait until the candidate responds from a new one."""
    site.trainer.stack.kill(f"{candidate}-0")
    eventually(lambda: not site.ask(token, candidate).headers.get("x-seldon-route"), every=0.5)
    eventually(
        lambda: candidate in site.ask(token).headers.get("x-seldon-route", ""),
        within=MAX_FAULT_SECONDS,
        every=0.5,
    )


def try_healthy(site: Site, users: Users, uri: str) -> tuple[str, bool]:
    """Check that gates still count, and that a later candidate is not blamed for old faults."""
    site.apply(uri, trial="10s", fallback=FALLBACK)
    users.region = COMMON
    with users.running():
        eventually(lambda: site.deployment.status()["stable"]["uri"] == uri, within=300, every=1.0)
    answers = users.take_answers()
    own = sum(one.status == httpx.codes.OK and not one.fallback for one in answers)
    return (
        f"a healthy candidate is promoted; {own:,} of {len(answers):,} requests need no fallback",
        own == len(answers),
    )


if __name__ == "__main__":
    sys.exit(main())
