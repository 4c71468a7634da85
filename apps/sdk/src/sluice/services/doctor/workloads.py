"""Checks that the release's workloads are running, and diagnoses Pods that are not."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from sluice_core.text import format_count

from sluice.services.doctor.group import Group
from sluice.services.doctor.images import PULL_ERRORS
from sluice.services.doctor.installation import (
    INSTANCE,
    PART_OF,
    Installation,
    Listed,
    collection_path,
)
from sluice.services.doctor.reader import Plain, Unknown
from sluice.services.doctor.result import CheckResult, ResultFactory

RESULT = ResultFactory(Group.RELEASE)
MANY_RESTARTS = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class PodProblem:
    """Why a Pod is not ready."""

    pod: str
    message: str
    container: str = ""
    crashed: bool = False
    """Whether the container crashed, so that its previous log may explain why."""
    since: str = ""
    """The Pod's creation time, if the problem is normal during startup."""


def check(installation: Installation) -> Iterator[CheckResult]:
    """Check each workload, and the Pods of those that are not ready."""
    if isinstance(installation.workloads, Unknown):
        yield RESULT.unknown(
            f"release {installation.release}", installation.workloads, installation.commands
        )
        return
    if not installation.workloads:
        yield check_missing_release(_find_other_releases(installation), installation)
        return
    yield from check_helm_status(_read_helm_releases(installation), installation)
    pods = [] if isinstance(installation.pods, Unknown) else installation.pods
    for workload in installation.workloads:
        yield from check_workload(workload, pods, installation)


def check_missing_release(others: Listed, installation: Installation) -> CheckResult:
    """Report a missing release, and suggest other release names if there are any."""
    subject = f"release {installation.release}"
    if not isinstance(others, Unknown) and others:
        names = sorted({one["metadata"]["labels"][INSTANCE] for one in others})
        message = (
            f"not found in namespace {installation.namespace}, which has {', '.join(names)}"
            " instead: pass --release"
        )
        return RESULT.failure(subject, message, installation.commands.list_releases())
    return RESULT.failure(
        subject,
        f"not found in namespace {installation.namespace}",
        installation.commands.install(),
    )


def check_helm_status(states: Listed, installation: Installation) -> Iterator[CheckResult]:
    """Check that the latest Helm revision was deployed successfully."""
    if isinstance(states, Unknown) or not states:
        return  # not installed by Helm, or the user may not list Secrets
    newest = max(states, key=lambda one: int(one["metadata"]["labels"].get("version", 0)))[
        "metadata"
    ]
    status, subject = newest["labels"].get("status", ""), f"release {installation.release}"
    if status == "deployed":
        yield RESULT.ok(subject, f"revision {newest['labels'].get('version')} deployed")
    elif status.startswith("pending") and installation.is_new(newest.get("creationTimestamp")):
        yield RESULT.warning(
            subject, f"a Helm operation is in progress: {status}", installation.commands.history()
        )
    else:
        yield RESULT.failure(
            subject,
            f"the latest Helm revision has the status {status!r}",
            installation.commands.history(),
        )


def check_workload(
    workload: Plain, pods: Iterable[Plain], installation: Installation
) -> Iterator[CheckResult]:
    """Yield one result for a workload, or one for each of its Pods that has a problem."""
    kind, name = workload["kind"].lower(), workload["metadata"]["name"]
    subject, counts = f"{kind} {name}", count_ready_pods(workload)
    if counts.done:
        yield RESULT.ok(subject, counts.message)
        return
    problems = [
        problem
        for pod in select_pods(workload, pods)
        for problem in [find_pod_problem(pod)]
        if problem
    ]
    for problem in problems:
        yield _report_problem(problem, f"{subject}: {counts.message}", installation)
    if not problems:
        reason, step = _failure_message(workload), installation.commands.describe(kind, name)
        if not reason and installation.is_new(_changed_at(workload)):
            yield RESULT.warning(subject, f"{counts.message}: its Pods are starting", step)
        else:
            yield RESULT.failure(subject, f"{counts.message}{reason}", step)


@dataclass(frozen=True, slots=True, kw_only=True)
class Readiness:
    """The readiness of a workload."""

    done: bool
    message: str


def count_ready_pods(workload: Plain) -> Readiness:
    """Count the Pods of a workload that are ready or have succeeded."""
    status, spec = workload.get("status") or {}, workload["spec"]
    if workload["kind"] == "Job":
        wanted, there = spec.get("completions") or 1, status.get("succeeded") or 0
        return Readiness(done=there >= wanted, message=f"{there} of {wanted} succeeded")
    wanted = 1 if spec.get("replicas") is None else spec["replicas"]
    there, new = status.get("readyReplicas") or 0, status.get("updatedReplicas") or 0
    seen = workload["metadata"].get("generation", 0) <= status.get("observedGeneration", 0)
    # Outdated Pods are removed once their replacements are ready.
    old = max((status.get("replicas") or 0) - new, 0)
    message = f"{there} of {wanted} ready"
    if not seen:
        message += ", and its latest change has not been applied yet"
    elif new < wanted:
        message += f", {new} up to date"
    elif old:
        message += f", and {format_count(old, 'outdated Pod')} still running"
    return Readiness(done=seen and not old and min(there, new) >= wanted, message=message)


def select_pods(workload: Plain, pods: Iterable[Plain]) -> Iterator[Plain]:
    """Yield the Pods that match a workload's selector."""
    wanted = workload["spec"].get("selector", {}).get("matchLabels") or {}
    for pod in pods:
        labels = pod["metadata"].get("labels") or {}
        if wanted and wanted.items() <= labels.items():
            yield pod


def find_pod_problem(pod: Plain) -> PodProblem | None:
    """Return the problem that keeps a Pod from being ready, or None."""
    name, status = pod["metadata"]["name"], pod.get("status") or {}
    made = pod["metadata"].get("creationTimestamp", "")
    states = [
        *(status.get("initContainerStatuses") or ()),
        *(status.get("containerStatuses") or ()),
    ]
    for state in states:
        if problem := _find_container_problem(name, state, made):
            return problem
    conditions = {one["type"]: one for one in status.get("conditions") or ()}
    placed = conditions.get("PodScheduled", {})
    if placed.get("status") == "False":
        return PodProblem(
            pod=name, message=f"cannot be scheduled: {placed.get('message', 'no reason')}"
        )
    unready = [state["name"] for state in states if _is_unready(state)]
    if unready:
        message = f"{unready[0]} is running but not ready"
        return PodProblem(pod=name, message=message, container=unready[0], since=made)
    if status.get("phase") == "Failed":
        return PodProblem(
            pod=name, message=status.get("message") or status.get("reason") or "failed"
        )
    return None


def _find_container_problem(pod: str, state: Plain, made: str) -> PodProblem | None:
    name, waiting = state["name"], (state.get("state") or {}).get("waiting") or {}
    reason, message = waiting.get("reason", ""), waiting.get("message", "")
    if reason in PULL_ERRORS:
        message = f"{name}: image {state.get('image', '?')} cannot be pulled: {message or reason}"
        return PodProblem(pod=pod, message=message)
    ended = _last_termination(state)
    if ended and (reason == "CrashLoopBackOff" or state.get("restartCount", 0) >= MANY_RESTARTS):
        why = ended.get("reason") or "Error"
        message = f"{name} terminated with {why} (exit code {ended.get('exitCode')})"
        count = state.get("restartCount", 0)
        return PodProblem(
            pod=pod,
            message=f"{message}, restarted {format_count(count, 'time')}",
            container=name,
            crashed=True,
        )
    if reason and reason not in {"ContainerCreating", "PodInitializing", "CrashLoopBackOff"}:
        return PodProblem(pod=pod, message=f"{name}: {reason}: {message}")
    if reason == "ContainerCreating":
        return PodProblem(pod=pod, message=f"{name} is still being created", since=made)
    return None


def _last_termination(state: Plain) -> Plain:
    """Return a container's last terminated state, or an empty dict."""
    for when in ("state", "lastState"):
        if ended := (state.get(when) or {}).get("terminated"):
            return dict(ended)
    return {}


def _is_unready(state: Plain) -> bool:
    return "running" in (state.get("state") or {}) and not state.get("ready")


def _report_problem(problem: PodProblem, about: str, installation: Installation) -> CheckResult:
    message, step = problem.message, installation.commands.describe("pod", problem.pod)
    if problem.container:
        step = installation.commands.logs(problem.pod, problem.container, previous=problem.crashed)
    if problem.crashed and (words := _last_log_line(problem, installation)):
        message = f"{message}: {words}"
    report = RESULT.warning if installation.is_new(problem.since) else RESULT.failure
    return report(f"pod {problem.pod}", f"{message} ({about})", step)


def _last_log_line(problem: PodProblem, installation: Installation) -> str:
    """Return the last log line of a crashed container, or an empty string if unavailable."""
    log = f"{collection_path('v1', 'pods', installation.namespace)}/{problem.pod}/log"
    query = {"container": problem.container, "previous": "true", "tailLines": "5"}
    answer = installation.reader.ask(log, query)
    lines = answer.body.decode(errors="replace").splitlines() if answer.fine else []
    return next((line.strip() for line in reversed(lines) if line.strip()), "")


def _changed_at(workload: Plain) -> str:
    """Return when a workload last made progress, falling back to its creation time."""
    conditions = (workload.get("status") or {}).get("conditions") or ()
    times = [one.get("lastUpdateTime") for one in conditions if one["type"] == "Progressing"]
    return str(next(filter(None, times), workload["metadata"].get("creationTimestamp", "")))


def _failure_message(workload: Plain) -> str:
    """Return the controller's reason why a workload has no Pods, if it reports one."""
    for condition in (workload.get("status") or {}).get("conditions") or ():
        if condition["type"] in {"ReplicaFailure", "Failed"} and condition["status"] == "True":
            return f": {condition.get('message') or condition.get('reason')}"
    return ""


def _find_other_releases(installation: Installation) -> Listed:
    found: list[Plain] = []
    for kind in ("deployments", "statefulsets"):
        listed = installation.listed("apps/v1", kind, f"{PART_OF}=sluice,{INSTANCE}")
        if isinstance(listed, Unknown):
            return listed
        found += listed
    return found


def _read_helm_releases(installation: Installation) -> Listed:
    selector = f"owner=helm,name={installation.release}"
    return installation.reader.listed(
        collection_path("v1", "secrets", installation.namespace), selector, metadata=True
    )
