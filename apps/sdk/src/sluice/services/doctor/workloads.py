"""Checks that the release's workloads are running, and diagnoses Pods that are not."""

from contextlib import suppress
from dataclasses import dataclass

from sluice_core.text import format_count

from sluice.services.doctor.images import PULL_ERRORS
from sluice.services.doctor.installation import INSTANCE, PART_OF, Check, Doctor
from sluice.services.doctor.reader import Body, UnknownError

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


def check_release(doctor: Doctor) -> None:
    """Check each workload, and the Pods of those that are not ready."""
    with doctor.check(f"release {doctor.release}", doctor.commands.history()) as it:
        if not (workloads := doctor.list_workloads()):
            _report_missing_release(doctor, it)
            return
        with suppress(UnknownError):  # the user may not list Secrets
            _check_helm_status(doctor, it)
        for workload in workloads:
            _check_workload(doctor, workload)


def _report_missing_release(doctor: Doctor, it: Check) -> None:
    """Report a missing release, and suggest other release names if there are any."""
    message, names = f"not found in namespace {doctor.namespace}", set[str]()
    with suppress(UnknownError):
        names = {
            one.labels[INSTANCE]
            for kind in ("deployments", "statefulsets")
            for one in doctor.list_all(f"apps/v1/{kind}", f"{PART_OF}=sluice,{INSTANCE}")
        }
    if names:
        message += f", which has {', '.join(sorted(names))} instead: pass --release"
    it.fail(message, doctor.commands.list_releases() if names else doctor.commands.install())


def _check_helm_status(doctor: Doctor, it: Check) -> None:
    """Check that the latest Helm revision was deployed successfully, if Helm installed it."""
    states = doctor.list_all("v1/secrets", f"owner=helm,name={doctor.release}", metadata=True)
    if not states:
        return
    newest = max(states, key=lambda one: int(one.labels.get("version", 0)))
    if (status := newest.labels.get("status", "")) == "deployed":
        it.ok(f"revision {newest.labels.get('version')} deployed")
    elif status.startswith("pending") and doctor.is_new(newest.created):
        it.warn(f"a Helm operation is in progress: {status}")
    else:
        it.fail(f"the latest Helm revision has the status {status!r}")


def _check_workload(doctor: Doctor, workload: Body) -> None:
    """Record one result for a workload, or one for each of its Pods that has a problem."""
    kind, (is_done, counts) = workload["kind"].lower(), _count_ready_pods(workload)
    it = doctor.about(f"{kind} {workload.name}", doctor.commands.describe(kind, workload.name))
    if is_done:
        it.ok(counts)
        return
    wanted = workload.find("spec.selector.matchLabels", {}).items()
    pods = doctor.list_known("v1/pods", doctor.selector)
    own = (pod for pod in pods if wanted and wanted <= pod.labels.items())
    if problems := list(filter(None, map(find_pod_problem, own))):
        for problem in problems:
            _report_problem(doctor, problem, f"{it.subject}: {counts}")
    elif not (reason := _failure_message(workload)) and doctor.is_new(_changed_at(workload)):
        it.warn(f"{counts}: its Pods are starting")
    else:
        it.fail(f"{counts}{reason}")


def _count_ready_pods(workload: Body) -> tuple[bool, str]:
    """Return whether all Pods of a workload are ready or have succeeded, and their counts."""
    count = workload.find
    if workload["kind"] == "Job":
        wanted, there = count("spec.completions") or 1, count("status.succeeded", 0)
        return there >= wanted, f"{there} of {wanted} succeeded"
    wanted = count("spec.replicas", 1)
    there, new = count("status.readyReplicas", 0), count("status.updatedReplicas", 0)
    seen = count("metadata.generation", 0) <= count("status.observedGeneration", 0)
    # Outdated Pods are removed once their replacements are ready.
    old = max(count("status.replicas", 0) - new, 0)
    message = f"{there} of {wanted} ready"
    if not seen:
        message += ", and its latest change has not been applied yet"
    elif new < wanted:
        message += f", {new} up to date"
    elif old:
        message += f", and {format_count(old, 'outdated Pod')} still running"
    return seen and not old and min(there, new) >= wanted, message


def find_pod_problem(pod: Body) -> PodProblem | None:
    """Return the problem that keeps a Pod from being ready, or None."""
    name, made, status = pod.name, pod.created, Body(pod.find("status", {}))
    keys = ("initContainerStatuses", "containerStatuses")
    states = [Body(one) for key in keys for one in status.find(key, ())]
    for state in states:
        if problem := _find_container_problem(name, state, made):
            return problem
    placed = pod.condition("PodScheduled")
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


def _find_container_problem(pod: str, state: Body, made: str) -> PodProblem | None:
    name, waiting = state["name"], state.find("state.waiting", {})
    reason, message = waiting.get("reason", ""), waiting.get("message", "")
    if reason in PULL_ERRORS:
        message = f"{name}: image {state.get('image', '?')} cannot be pulled: {message or reason}"
        return PodProblem(pod=pod, message=message)
    ended = state.find("state.terminated") or state.find("lastState.terminated")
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


def _is_unready(state: Body) -> bool:
    return "running" in state.find("state", {}) and not state.get("ready")


def _report_problem(doctor: Doctor, problem: PodProblem, about: str) -> None:
    message, step = problem.message, doctor.commands.describe("pod", problem.pod)
    if problem.container:
        step = doctor.commands.logs(problem.pod, problem.container, previous=problem.crashed)
    if problem.crashed and (words := _last_log_line(doctor, problem)):
        message = f"{message}: {words}"
    it = doctor.about(f"pod {problem.pod}", step)
    it.fail(f"{message} ({about})", is_minor=doctor.is_new(problem.since))


def _last_log_line(doctor: Doctor, problem: PodProblem) -> str:
    """Return the last log line of a crashed container, or an empty string if unavailable."""
    query = {"container": problem.container, "previous": "true", "tailLines": "5"}
    answer = doctor.reader.ask(f"{doctor.path('v1/pods')}/{problem.pod}/log", query)
    lines = answer.body.decode(errors="replace").splitlines() if answer.fine else []
    return next((line.strip() for line in reversed(lines) if line.strip()), "")


def _changed_at(workload: Body) -> str:
    """Return when a workload last made progress, falling back to its creation time."""
    return workload.condition("Progressing").get("lastUpdateTime") or workload.created


def _failure_message(workload: Body) -> str:
    """Return the controller's reason why a workload has no Pods, if it reports one."""
    for condition in workload.conditions:
        if condition["type"] in {"ReplicaFailure", "Failed"} and condition["status"] == "True":
            return f": {condition.get('message') or condition.get('reason')}"
    return ""
