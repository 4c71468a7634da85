"""One rollout of one candidate through `sluice up`, with live requests and labels."""

import json
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count, cycle, islice
from pathlib import Path
from typing import Any, Final

import httpx
import pandas as pd
from candidates import Candidate
from project import CommandError, Project
from sluice_cli.v2_request import build_inputs

REQUESTS_PER_SECOND: Final = 25
REQUESTS_PER_CHECK: Final = 250
"""Labels are submitted and the status is read after this many requests."""
MAX_SECONDS: Final = 900
PROMOTED, UNDECIDED, REFUSED = "promoted", "undecided", "not registered"
_DATATYPES: Final = {"b": "BOOL", "i": "INT64", "f": "FP64"}


@dataclass(slots=True, kw_only=True)
class Result:
    """How a candidate ended. The counts are rounded up to the next check."""

    kind: str
    dataset: str
    is_bad: bool
    outcome: str = UNDECIDED
    cause: str = ""
    requests: int = 0
    failed_requests: int = 0
    labels: int = 0
    peak_weight: int = 0
    losses: dict[str, float | None] = field(default_factory=dict)


def run_trial(project: Project, candidate: Candidate) -> Result:
    """Serve the stable model, apply the candidate, and send traffic until there is a verdict."""
    name = project.dataset.name
    result = Result(kind=candidate.kind, dataset=name, is_bad=candidate.is_bad)
    home = project.folder / f"home-{candidate.kind}"
    switch = project.folder / f"fault-{candidate.kind}"
    project.prepare()
    try:
        model = project.make_candidate(candidate, switch)
    except CommandError as error:
        result.outcome, result.cause = REFUSED, str(error).splitlines()[-1]
        return result
    result.losses = {"stable": project.measure_loss(name), "candidate": project.measure_loss(model)}
    policy = project.folder / f"{model}.yaml"
    policy.write_text(project.policy.read_text().replace(f"/{name}/1", f"/{model}/1"))
    with _serve(project, home) as client:
        project.run("apply", "-f", policy, "--home", home)
        batches = _send_traffic(project, home, client, result)
        deadline = time.monotonic() + MAX_SECONDS
        while result.outcome == UNDECIDED and time.monotonic() < deadline:
            if result.peak_weight >= candidate.fault_weight:
                switch.touch()
            next(batches)
            view = json.loads(project.run("rollout", "get", name, "-o", "json", "--home", home))
            _record_status(result, view, f"models:/{model}/1")
    return result


@contextmanager
def _serve(project: Project, home: Path) -> Iterator[httpx.Client]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    name, where = project.dataset.name, ("--home", str(home))
    project.run("up", "--port", str(port), *where)
    try:
        project.run("apply", "-f", project.policy, *where)
        project.run("rollout", "watch", name, "--exit-code", "--timeout", "10m", *where)
        url = f"http://127.0.0.1:{port}/v2/models/{name}"
        with httpx.Client(base_url=url, timeout=60, trust_env=False) as client:
            yield client
    finally:
        project.run("down", *where)


def _send_traffic(
    project: Project, home: Path, client: httpx.Client, result: Result
) -> Iterator[None]:
    """Send a batch for each `next`. Rows repeat if they run out, but each is labelled only once."""
    live, target = project.parts.live, project.dataset.target
    inputs = live.drop(columns=target)
    datatypes = {str(name): _DATATYPES.get(inputs[name].dtype.kind, "BYTES") for name in inputs}
    rows = zip(count(), cycle(live.to_dict("records")))
    while True:
        labels = {}
        for number, row in islice(rows, REQUESTS_PER_CHECK):
            body = {"id": f"request-{number}", "inputs": build_inputs(row, datatypes)}
            response = client.post("infer", json=body)
            result.requests += 1
            result.failed_requests += response.is_error
            if response.is_success and number < len(live):
                labels[body["id"]] = row[target]
            time.sleep(max(0, 1 / REQUESTS_PER_SECOND - response.elapsed.total_seconds()))
        if result.failed_requests == result.requests:
            raise RuntimeError(f"no request was answered: {response.text}")
        if labels:
            file = home / "labels.csv"
            pd.Series(labels, name="label").to_csv(file, index_label="request_id")
            project.run("ledger", "label", file, "--home", home)
            result.labels += len(labels)
        yield


def _record_status(result: Result, view: dict[str, Any], uri: str) -> None:
    result.peak_weight = max(result.peak_weight, view["peakWeight"])
    result.cause = view["message"]
    if view["phase"] == "RolledBack":
        result.outcome, result.cause = "rolled back", view["history"][-1]["cause"]
    elif view["models"].get(view["stable"]) == uri:
        result.outcome = PROMOTED
    elif view["phase"] == "Paused":
        result.outcome = "held"
