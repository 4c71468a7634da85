"""Derives the state of each revision from its Deployment and Pods. No I/O."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import chain

from sluice_base.masking import hide_passwords
from sluice_base.times import parse_timestamp
from sluice_core.text import escape_controls
from sluice_core.types import Routes
from sluice_kube.resources import Object, list_conditions, name_of, namespace_of, status_of

from sluice_operator.backend.kubernetes.render import LOCATION_ANNOTATION, REVISION_LABEL
from sluice_operator.backend.objects import TRIED_ANNOTATION, annotation, is_terminating
from sluice_operator.backend.observed import (
    Readiness,
    find_pod_problems,
    list_containers,
)
from sluice_operator.gateway.traffic import is_routed
from sluice_operator.rollout.interfaces import find_quota_refusal

CRASH_MEMORY = timedelta(seconds=60)
"""How long a crash is reported. The server's counters miss the requests that failed meanwhile."""
MAX_DOWNLOADS = 4
"""Kubernetes' backoff spreads these tries over about half a minute."""
SERVER, DOWNLOAD, IMAGE = "model-server", "download", "image"
"""The containers of the chart's templates."""
_NOT_CRASHES = frozenset({"Unknown", "ContainerStatusUnknown"})
"""The reasons after a node has restarted."""
_LOG_CHARACTERS = 200

RELAY_WAITING, RELAY_PROBLEM = "sluice_relay_waiting", "sluice_relay_problem"
"""Gauges whose value is the time at which a relay reported the label `cause`."""
RELAY_IDENTITY = "sluice_relay_identity"
PROBLEM_MEMORY = timedelta(minutes=5)

ReadCause = Callable[[str, str, datetime], str]
"""Returns the latest cause that such a gauge has had for a revision since a time, or ""."""


def get_revision(body: Object) -> str:
    """Return the revision that an object belongs to, or "" for the routes."""
    return str(body["metadata"]["labels"].get(REVISION_LABEL, ""))


def find_readiness(
    workloads: Mapping[str, Object],
    pods: Sequence[Object],
    routes: Routes,
    now: datetime,
    read_cause: ReadCause | None = None,
) -> Readiness:
    """Return the state of the revisions. A new one is ready once all of its replicas are."""
    ready, failed, waiting = set(), {}, {}
    for revision, workload in workloads.items():
        own = [one for one in pods if _is_current(one, workload)]
        available = status_of(workload).get("availableReplicas", 0)
        is_whole = available >= workload["spec"]["replicas"]
        if available and (is_whole or is_routed(revision, [routes]) or _was_whole(workload)):
            ready.add(revision)
        if failure := next(_find_failures(own, now, is_serving=revision in ready), ""):
            failed[revision] = failure
        elif not is_whole:
            cause = _describe_wait(workload, own, read_cause) if read_cause else ""
            waiting[revision] = describe_shortage(workload, own) or (
                f"{available} of {workload['spec']['replicas']} Pods of the Deployment"
                f" {name_of(workload)} are ready{cause}; {_format_advice(workload)}"
            )
    return Readiness(ready=frozenset(ready), failed=failed, waiting=waiting)


def find_problems(
    workloads: Mapping[str, Object], now: datetime, read_cause: ReadCause
) -> dict[str, str]:
    """Return `ServingStatus.problems`."""
    return {
        revision: cause
        for revision, one in workloads.items()
        if annotation(one, LOCATION_ANNOTATION)
        and (cause := read_cause(RELAY_PROBLEM, revision, now - PROBLEM_MEMORY))
    }


def find_identities(workloads: Mapping[str, Object], read_cause: ReadCause) -> dict[str, str]:
    """Return `ServingStatus.identities`, without those of a revision's earlier Deployments."""
    return {
        revision: found
        for revision, one in workloads.items()
        if annotation(one, LOCATION_ANNOTATION)
        and (since := parse_timestamp(one["metadata"].get("creationTimestamp") or ""))
        and (found := read_cause(RELAY_IDENTITY, revision, since))
    }


def describe_shortage(workload: Object, pods: Sequence[Object]) -> str:
    """Return what keeps Pods of a Deployment from starting, with the next step, or ""."""
    own = [one for one in pods if _is_current(one, workload)]
    problems = chain(_find_failed_downloads(own), find_pod_problems(workload, own))
    problem = next(problems, "").rstrip(". ")
    if refusal := find_quota_refusal(problem):
        return (
            f"the Deployment {name_of(workload)} cannot create a Pod: {refusal}; raise that"
            " ResourceQuota, or free up resources in the namespace"
        )
    return problem and f"{problem}; {_format_advice(workload)}"


def _find_failed_downloads(pods: Sequence[Object]) -> Iterator[str]:
    """Yield the causes that Kubernetes would report only as `CrashLoopBackOff`."""
    for pod in pods:
        for one in list_containers(pod):
            ended = one.get("lastState", {}).get("terminated", {})
            if one["name"] == DOWNLOAD and ended.get("exitCode") and "waiting" in one["state"]:
                yield _describe_exit(pod, DOWNLOAD, ended)


def _describe_wait(workload: Object, pods: Sequence[Object], read_cause: ReadCause) -> str:
    starts = [
        since
        for pod in pods
        for one in list_containers(pod)
        if one["name"] == SERVER
        and not one.get("ready")
        and (
            since := parse_timestamp(one.get("state", {}).get("running", {}).get("startedAt") or "")
        )
    ]
    if not (starts and annotation(workload, LOCATION_ANNOTATION)):
        return ""
    cause = read_cause(RELAY_WAITING, get_revision(workload), min(starts))
    return cause and f": {cause}"


def _format_advice(workload: Object) -> str:
    selector = f"{REVISION_LABEL}={get_revision(workload)}"
    return f"see `kubectl describe pods -n {namespace_of(workload)} -l {selector}`"


def _is_current(pod: Object, workload: Object) -> bool:
    """Return whether a Pod belongs to the latest try of a revision."""
    is_latest = annotation(pod, TRIED_ANNOTATION) == annotation(workload, TRIED_ANNOTATION)
    has_ended = is_terminating(pod) or status_of(pod).get("phase") == "Failed"
    return get_revision(pod) == get_revision(workload) and is_latest and not has_ended


def _was_whole(workload: Object) -> bool:
    return any(one.get("reason") == "NewReplicaSetAvailable" for one in list_conditions(workload))


def _find_failures(pods: Sequence[Object], now: datetime, *, is_serving: bool) -> Iterator[str]:
    containers = [(pod, one) for pod in pods for one in list_containers(pod)]
    for pod, container in containers:
        states = (container.get(key, {}).get("terminated") for key in ("state", "lastState"))
        ended = next(filter(None, states), None)
        if ended is None or ended.get("reason") in _NOT_CRASHES:
            continue
        name = container["name"]
        if ended.get("reason") == "Completed" and name != IMAGE:  # no probe stops an image
            continue
        age = now - (parse_timestamp(ended.get("finishedAt") or "") or now)
        if name in {SERVER, IMAGE} and (age < CRASH_MEMORY or not container.get("started")):
            yield _describe_exit(pod, name, ended)
        tries = container.get("restartCount", 0) + ("running" not in container.get("state", {}))
        if name == DOWNLOAD and tries >= MAX_DOWNLOADS and not is_serving:
            yield _describe_exit(pod, DOWNLOAD, ended)


def _describe_exit(pod: Object, container: str, ended: Object) -> str:
    name = name_of(pod)
    if ended.get("reason") == "OOMKilled":
        is_relay = container != IMAGE and any(one["name"] == IMAGE for one in list_containers(pod))
        setting = "the Helm value seldon.relay.resources" if is_relay else "spec.model.memory"
        return f"the Pod {name} ran out of memory; raise {setting}"
    logs = f"see `kubectl logs -n {namespace_of(pod)} {name} -c {container} --previous`"
    if container == IMAGE:
        # Once it serves, its log may quote requests, which must not reach the audit log.
        has_served = any(
            one["name"] == SERVER and one.get("started") for one in list_containers(pod)
        )
        quote = "" if has_served else _quote_log(ended)
        return f"the image exited with code {ended.get('exitCode')}{quote}; {logs}"
    if errors := re.findall(r"^error: (.+)", ended.get("message", ""), re.MULTILINE):
        return f"Pod {name}: {errors[-1]}"
    return f"the Pod {name} crashed with exit code {ended.get('exitCode')}; {logs}"


def _quote_log(ended: Object) -> str:
    """Return the end of a container's log, which is deleted with the Pod after a rollback."""
    text = " ".join(hide_passwords(ended.get("message", "")).split())[-_LOG_CHARACTERS:]
    is_denied = re.search("permission denied|read-only file", text, re.IGNORECASE)
    hint = "; it does not run as root, and should write only to /tmp" if is_denied else ""
    return text and f', and its log ends with "{escape_controls(text)}"{hint}'
