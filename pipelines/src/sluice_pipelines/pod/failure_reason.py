"""Explains from a Pod's status and output what is wrong and how to fix it."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from sluice_base.errors import CODE_MARK, CodedError
from sluice_components.step_failure import NOT_RETRIED

from sluice_pipelines.errors import StepFailure, explain_exception, explain_kill

Pod = Mapping[str, Any]

_WAITING_REASONS: Final = {
    "ImagePullBackOff": (
        "the image cannot be pulled; correct `image`, or set `pull_secrets` in cluster.yaml"
    ),
    "ErrImagePull": (
        "the image cannot be pulled; correct `image`, or set `pull_secrets` in cluster.yaml"
    ),
    "ErrImageNeverPull": "the image is missing; load it onto the node",
    "InvalidImageName": "the image name is invalid; correct `image` in cluster.yaml",
    "CreateContainerConfigError": "a Secret, ConfigMap or key is missing",
    "CreateContainerError": "the container cannot be created",
    "RunContainerError": "the container cannot be started; the image needs sh and python3",
}
_IMAGE_REASONS: Final = frozenset({"ImagePullBackOff", "ErrImagePull"})
"""The kubelet retries these itself, so another Pod would not help."""
_FINAL_REASONS: Final = frozenset({"ErrImageNeverPull", "InvalidImageName"})
_FAILURE_REASONS: Final = {
    "DeadlineExceeded": "the step timed out; increase its `timeout` in cluster.yaml",
    "Evicted": (
        "the node ran out of resources; increase the step's `memory` request in cluster.yaml"
    ),
}
_OUT_OF_MEMORY: Final = "OOMKilled"
_OWN_ERROR: Final = 1
"""The exit status after an uncaught Python exception, which the log explains best."""

POD_MARK: Final = "Pod failed: "
"""The prefix of the log line for a Pod failure, which the step itself cannot report."""
_TRACEBACK: Final = "Traceback (most recent call last):"
_CODE: Final = re.compile(rf"{CODE_MARK}([A-Z]\w+)")
_RAISED: Final = re.compile(r"^(?P<kind>[A-Za-z_][\w.]*): (?P<message>.*)$")


@dataclass(frozen=True, slots=True, kw_only=True)
class PodProblem:
    """A problem that prevents a Pod from completing."""

    text: str
    may_pass: bool = False
    """Whether waiting may help, for example until another Pod ends or a Secret is created."""
    is_permanent: bool = False
    """Whether another attempt at the step would have the same problem."""
    waiting_reason: str = ""
    """Why the container is waiting, in the words of Kubernetes, such as `ErrImagePull`."""


def has_ended(pod: Pod) -> bool:
    """Return whether the Pod has reached a terminal phase."""
    return find_phase(pod) in {"Succeeded", "Failed"}


def find_phase(pod: Pod) -> str:
    """Return the Pod's phase, or `Pending` if Kubernetes has not reported one yet."""
    return str(pod.get("status", {}).get("phase") or "Pending")


def find_problem(pod: Pod) -> PodProblem | None:
    """Return the Pod's problem, or None if it is healthy or its log explains the failure."""
    match find_phase(pod):
        case "Failed":
            return _explain_failure(pod)
        case "Pending":
            return _explain_waiting(pod)
        case _:
            return None


def _explain_failure(pod: Pod) -> PodProblem | None:
    status = pod["status"]
    if status.get("reason"):
        said = f"{status['reason']}: {status.get('message') or 'no message'}"
        advice = _FAILURE_REASONS.get(status["reason"], "see `kubectl describe pod`")
        return PodProblem(text=f"{said}; {advice}")
    ended = _find_state(pod).get("terminated", {})
    if ended.get("reason") == _OUT_OF_MEMORY:
        limit = pod["spec"]["containers"][0]["resources"]["limits"].get("memory", "no limit")
        return PodProblem(
            text=(
                f"killed at its memory limit of {limit}; increase the step's `memory_limit` in"
                " cluster.yaml"
            )
        )
    code = ended.get("exitCode", 0)
    if code == _OWN_ERROR:
        return None
    return PodProblem(text=f"exited with status {code} ({ended.get('reason') or 'no reason'})")


def _explain_waiting(pod: Pod) -> PodProblem | None:
    waiting = _find_state(pod).get("waiting", {})
    if waiting.get("reason") in _WAITING_REASONS:
        advice = _WAITING_REASONS[waiting["reason"]]
        said = f"{waiting['reason']}: {waiting.get('message') or 'no message'}"
        return PodProblem(
            text=f"{said}; {advice}",
            may_pass=waiting["reason"] not in _FINAL_REASONS,
            is_permanent=waiting["reason"] in _IMAGE_REASONS | _FINAL_REASONS,
            waiting_reason=waiting["reason"],
        )
    for condition in pod.get("status", {}).get("conditions", ()):
        if condition["type"] == "PodScheduled" and condition["status"] == "False":
            said = condition.get("message") or condition.get("reason") or "no message"
            advice = "lower the step's `cpu` or `memory` in cluster.yaml, or add a node"
            return PodProblem(text=f"the Pod cannot be scheduled: {said}; {advice}", may_pass=True)
    return None


def _find_state(pod: Pod) -> Mapping[str, Any]:
    containers = pod.get("status", {}).get("containerStatuses") or [{}]
    state: Mapping[str, Any] = containers[0].get("state", {})
    return state


def find_failure_in_log(lines: Sequence[str]) -> StepFailure:
    """Return why a step failed, and whether a retry would fail in the same way."""
    is_permanent = any(line.startswith(f"{NOT_RETRIED}: ") for line in lines)
    return replace(_find_cause(lines), is_permanent=is_permanent)


def _find_cause(lines: Sequence[str]) -> StepFailure:
    problem = next((line.strip() for line in reversed(lines) if POD_MARK in line), "")
    if problem:
        return StepFailure(problem.partition(POD_MARK)[2], code="PodFailed")
    if (raised := _find_last_exception(lines)) is not None:
        codes = [found[1] for line in lines if (found := _CODE.fullmatch(line.strip()))]
        return explain_exception(*raised, CodedError(code=codes[-1]).to_dict() if codes else None)
    return explain_kill(next((line.strip() for line in reversed(lines) if line.strip()), ""))


def _find_last_exception(lines: Sequence[str]) -> tuple[str, str] | None:
    starts = [number for number, line in enumerate(lines) if line.strip() == _TRACEBACK]
    if not starts:
        return None
    margin = len(lines[starts[-1]]) - len(lines[starts[-1]].lstrip())
    body = [line[margin:].rstrip() for line in lines[starts[-1] + 1 :]]
    for number, line in enumerate(body):
        # Stack frames are indented, so the first unindented line is the error.
        if (found := _RAISED.match(line)) is not None:
            return found["kind"], "\n".join([found["message"], *body[number + 1 :]])
    return None
