"""One rollout of one candidate, with live requests and labels."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from typing import Final

import threshold
from candidates import Candidate
from installation import Installation, View
from results import HELD, PROMOTED, ROLLED_BACK, UNDECIDED, Result
from sluice_client.v2 import build_inputs

SHADOW_RATE, IDLE_RATE = 25, 2
"""Requests per second of one trial. The lower rate is for steps below 5%, which only wait."""
SLOW_START_REQUESTS: Final = 10
"""Sent at the lower rate, so that requests do not queue behind the candidate's first one."""
WARM_UP_REQUESTS: Final = 100
MAX_ATTEMPTS: Final = 3
SETTLING_SECONDS: Final = 180
"""After this long without a label, a suspicion can be neither proven nor cleared."""
_DATATYPES: Final = {"b": "BOOL", "i": "INT64", "f": "FP64"}
_CHECKS: Final = {
    "Accuracy": "quality",
    "MeanAbsoluteError": "quality",
    "MeanSquaredError": "quality",
    "ErrorRate": "errors",
    "LatencyExceedance": "latency",
    "RejectionRate": "rejections",
}


@dataclass(slots=True, kw_only=True)
class Pace:
    """The limits that all trials share."""

    total_rate: float
    candidate_rate: float
    """The requests per second that a canary gets."""
    max_seconds: float
    skips_waits: bool
    _wanted: dict[str, float] = field(default_factory=dict)

    def get_interval(self, deployment: str, weight: int) -> float:
        """Return the seconds between two requests to a deployment at this canary weight."""
        wanted = 100 * self.candidate_rate / weight if weight else SHADOW_RATE
        self._wanted[deployment] = wanted = IDLE_RATE if 0 < weight < 5 else wanted
        return max(1, sum(self._wanted.copy().values()) / self.total_rate) / wanted

    def release(self, deployment: str) -> None:
        """Give the share of a finished trial to the others."""
        self._wanted.pop(deployment, None)


class Client:
    """Sends the live rows of a candidate to one deployment, one row per request."""

    def __init__(self, installation: Installation, candidate: Candidate, deployment: str) -> None:
        """Connect to the gateway."""
        live = installation.workspace.get_parts(candidate).live
        inputs = live.drop(columns=candidate.dataset.target)
        self.deployment = deployment
        self.rows = live.to_dict("records")
        self._datatypes = {
            str(one): _DATATYPES.get(inputs[one].dtype.kind, "BYTES") for one in inputs
        }
        self._connection = installation.connect()

    def send(self, number: int, request_id: str) -> tuple[int, float]:
        """Send a row, and return the status and the duration. Rows repeat when they run out."""
        inputs = build_inputs(self.rows[number % len(self.rows)], self._datatypes)
        body = json.dumps({"id": request_id, "inputs": inputs}).encode()
        path, start = f"/v2/models/{self.deployment}/infer", time.monotonic()
        self._connection.request("POST", path, body, {"Content-Type": "application/json"})
        response = self._connection.getresponse()
        response.read()
        return response.status, time.monotonic() - start

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


def run_trial(installation: Installation, candidate: Candidate, pace: Pace) -> Result:
    """Roll a candidate out. Repeat that more slowly if it lost on latency without a delay."""
    discarded: list[str] = []
    while True:
        deployment = f"{candidate.name}-{len(discarded) + 1}"
        with _serve(installation, candidate, deployment, candidate.dataset.name) as client:
            installation.deploy(deployment, candidate, candidate.name)
            try:
                result = _drive(installation, candidate, client, pace, 1 + len(discarded))
            finally:
                pace.release(deployment)
        result.discarded = discarded
        if not result.is_latency_noise or len(discarded) + 1 == MAX_ATTEMPTS:
            return result
        print(f"{candidate.name}: repeating after a latency rollback: {result.cause}", flush=True)
        discarded.append(result.cause)


def measure_responses(installation: Installation, candidate: Candidate) -> dict[str, float]:
    """Serve the candidate alone with its fault on, and return what a threshold rule would see."""
    with _serve(installation, candidate, f"{candidate.name}-alone", candidate.name) as client:
        installation.workspace.get_switch(candidate).touch()
        responses = []
        for number in range(threshold.REQUESTS):
            responses.append(client.send(number, f"{client.deployment}-{number}"))
            installation.sleep(0.02)
    return threshold.summarize(responses)


@contextmanager
def _serve(
    installation: Installation, candidate: Candidate, deployment: str, model: str
) -> Iterator[Client]:
    """Create a deployment with its first model, and warm that up."""
    installation.workspace.get_switch(candidate).unlink(missing_ok=True)
    try:
        installation.deploy(deployment, candidate, model)
        with closing(Client(installation, candidate, deployment)) as client:
            for number in range(WARM_UP_REQUESTS):
                client.send(number, f"{deployment}-warm-up-{number}")
                installation.sleep(0.01)
            yield client
    finally:
        installation.delete(deployment)


def _drive(
    installation: Installation, candidate: Candidate, client: Client, pace: Pace, slowdown: int
) -> Result:
    """Send requests until there is a verdict. Each row is labelled only once."""
    result = Result(kind=candidate.kind, dataset=candidate.dataset.name, truth=candidate.truth)
    start, is_fault_on = time.monotonic(), False
    skipped, labelled_at = None, start
    while time.monotonic() - start < pace.max_seconds:
        view = installation.views[client.deployment]
        _record_status(result, view, candidate)
        if time.monotonic() - labelled_at > SETTLING_SECONDS:
            _record_suspicion(result, view)
        if result.outcome != UNDECIDED:
            break
        if not is_fault_on and result.peak_weight >= candidate.fault_weight:
            installation.workspace.get_switch(candidate).touch()
            is_fault_on = True
        if pace.skips_waits and _is_only_waiting(view) and view["step"] != skipped:
            installation.skip_step(client.deployment)
            skipped, result.skipped_waits = view["step"], result.skipped_waits + 1
        number, request_id = result.requests, f"{client.deployment}-{result.requests}"
        status, seconds = client.send(number, request_id)
        result.requests += 1
        result.failed_requests += status != 200
        if status == 200 and number < len(client.rows):
            installation.labels.put((request_id, client.rows[number][candidate.dataset.target]))
            result.labels, labelled_at = result.labels + 1, time.monotonic()
            result.shadow_labels += not result.peak_weight
        interval = pace.get_interval(client.deployment, view["weight"])
        interval *= 1 if view["weight"] else slowdown
        installation.sleep(
            max(0, (1 / IDLE_RATE if number < SLOW_START_REQUESTS else interval) - seconds)
        )
    result.seconds = round(time.monotonic() - start)
    if result.check == "errors" and result.peak_weight < candidate.fault_weight:
        result.check = "overload"  # its fault had not begun
    return result


def _is_only_waiting(view: View) -> bool:
    """Return whether the step is a timed pause, or an analysis whose objectives are all Safe."""
    title = (view["step"] or {}).get("title")
    verdicts = {gate["verdict"] for gate in view["gates"] if gate["role"] == "Objective"}
    return title == "pause" or (title == "analysis" and verdicts == {"Safe"})


def _record_status(result: Result, view: View, candidate: Candidate) -> None:
    result.peak_weight = max(result.peak_weight, view["peakWeight"])
    result.cause = view["message"]
    if view["phase"] == "RolledBack":
        result.outcome, result.cause = ROLLED_BACK, view["history"][-1]["cause"]
        result.peak_weight = max(result.peak_weight, view["history"][-1]["peakWeight"])
        result.gate, result.check = _find_deciding_gate(view)
    elif view["models"].get(view["stable"]) == f"models:/{candidate.name}/1":
        result.outcome = PROMOTED
    elif view["phase"] == "Paused":
        result.outcome = HELD
        reasons = {one["reason"] for one in view["conditions"]}
        if "Incompatible" in reasons:
            result.gate = result.check = "compatibility"
        elif "TradeOff" in reasons:  # a guardrail for the model's objective proved harm
            result.gate = ", ".join(re.findall(r"\bgate ([\w-]+) proved", view["message"]))
            result.check = "quality"


def _record_suspicion(result: Result, view: View) -> None:
    """Count the candidate as held if only a user can end its step. That saves the time limit."""
    names = [one["name"] for one in view["gates"] if one.get("concern") == "Suspected"]
    if names and result.outcome == UNDECIDED and view["phase"] == "Progressing":
        result.outcome, result.gate, result.check = HELD, ", ".join(names), "quality"


def _find_deciding_gate(view: View) -> tuple[str, str]:
    """Return the gate that the cause of the rollback names, and what it checks."""
    cause = view["history"][-1]["cause"]
    named = re.search(r"\bGate ([\w-]+)", cause)
    gate = next((one for one in view["gates"] if named and one["name"] == named[1]), None)
    if gate is None:
        return "", ""
    check = _CHECKS.get(gate["metric"], gate["metric"])
    return gate["name"], "segment" if " in segment " in cause else check
