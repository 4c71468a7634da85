"""Runs steps as Pods: creates them, follows them to their end, shows their logs, deletes them."""

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from dataclasses import dataclass

from sluice_kube.client import KubernetesClient
from sluice_kube.errors import AlreadyExistsError, ClusterError, ForbiddenError, UnavailableError
from sluice_kube.resources import POD, Object, name_of

from sluice_pipelines.errors import POD_MARK
from sluice_pipelines.pod.failure_reason import PodProblem, find_phase, find_problem, has_ended
from sluice_pipelines.pod.spec import (
    CONTAINER,
    PIPELINE_LABEL,
    WORKSPACE_LABEL,
    RunConfig,
    StepAttempt,
    build_pod,
)

_NO_ACCOUNT = re.compile(r"serviceaccount \S+ not found")
_NO_QUOTA = "exceeded quota"
_MOMENT = re.compile(r"\d{4}-\d\d-\d\dT\S+")


@dataclass(frozen=True, slots=True, kw_only=True)
class PodTimeouts:
    """How long a Pod is waited for."""

    stuck: float = 120.0
    """Seconds for what may pass: images that do not come, no node or quota with room."""
    start: float = 900.0
    """Seconds until it runs at all; a large image takes minutes to pull."""
    unavailable: float = 120.0
    """Seconds without an answer of the API server."""
    poll: float = 0.5
    """Seconds between two requests."""


class PodExecutor:
    """Runs the steps of one run as Pods; several threads may do so at once."""

    def __init__(
        self, cluster: KubernetesClient, config: RunConfig, timeouts: PodTimeouts | None = None
    ) -> None:
        """Nothing is made yet."""
        self._cluster = cluster
        self._config = config
        self._timeouts = timeouts or PodTimeouts()
        self._namespace = config.namespace
        self._placed: set[str] = set()
        """Pods that start or run, and will leave their room to others."""
        self._running: set[str] = set()
        self._is_stopped = False

    def stop(self) -> None:
        """End the steps that run, for good."""
        self._is_stopped = True
        self.delete_leftovers()

    def delete_leftovers(self) -> int:
        """Take away what a run that was killed has left of this pipeline here; how many."""
        labels = {key: self._config.labels[key] for key in (PIPELINE_LABEL, WORKSPACE_LABEL)}
        selector = ",".join(f"{key}={value}" for key, value in labels.items())
        left = self._cluster.list(POD, self._namespace, selector=selector)
        for pod in left:
            self._cluster.force_delete(POD, self._namespace, name_of(pod))
        return len(left)

    def run_step(self, attempt: StepAttempt, show: Callable[[str], None]) -> bool:
        """Whether the step succeeded; what it prints, and what is wrong with its Pod, is shown.

        Raises:
            ClusterError: The Pod is refused, or the API server is away for long.
            CancelledError: The steps were stopped.
        """
        try:  # also around the making: a Ctrl-C may come when the cluster has it and we do not know
            self._create_pod(build_pod(attempt, self._config))
            show(f"Pod {self._namespace}/{attempt.name}")
            problem = self._follow(attempt.name, show)
        finally:
            self._running.discard(attempt.name)
            self._placed.discard(attempt.name)
            self._delete_pod(attempt.name, show)
        if problem is not None and problem.text:
            show(f"{POD_MARK}{problem.text}")
        return problem is None

    def _create_pod(self, pod: Object) -> None:
        """Waits for a busy API server, and for steps beside this one that use up a quota."""
        since = time.monotonic()
        while True:
            self._require_not_stopped()  # one that waited to try again may come late
            try:
                self._cluster.post(POD, pod)
            except AlreadyExistsError:  # the answer to an earlier request was lost
                return
            except (ForbiddenError, UnavailableError) as refused:
                since = time.monotonic() if self._placed else since
                self._require_worth_waiting(refused, time.monotonic() - since)
                time.sleep(self._timeouts.poll)
            else:
                return

    def _require_worth_waiting(self, refused: ClusterError, waited: float) -> None:
        if _NO_ACCOUNT.search(str(refused)):
            raise ForbiddenError(
                f"{refused}; our chart makes the account, and so does `kubectl create "
                "serviceaccount`; or name another as `service_account` in cluster.yaml",
                code="ServiceAccountNotFound",
            ) from refused
        if _NO_QUOTA in str(refused):
            if waited > self._timeouts.stuck:
                raise ForbiddenError(
                    f"{refused}; lower the resources of the step, or raise the ResourceQuota",
                    code="QuotaExceeded",
                ) from refused
        elif isinstance(refused, ForbiddenError) or waited > self._timeouts.unavailable:
            raise refused

    def _delete_pod(self, name: str, show: Callable[[str], None]) -> None:
        """The work of a step counts also if its Pod has to stay."""
        try:
            self._cluster.force_delete(POD, self._namespace, name)
        except UnavailableError as away:
            show(f"{away}; the next run deletes the Pod")

    def _follow(self, name: str, show: Callable[[str], None]) -> PodProblem | None:
        """None for a Pod that succeeded; an empty problem where the log has told it already."""
        pod = self._wait_for_start(name)
        if isinstance(pod, PodProblem):
            return pod
        self._running.add(name)
        self._placed.add(name)
        reached = ""
        while True:
            for moment, line in self._read_log(name, reached):
                reached = moment
                show(line)
            seen = self._get_pod(name)
            if seen is None:
                return PodProblem(text="it was deleted while it ran; run again")
            if has_ended(seen):
                for _, line in self._read_log(name, reached):
                    show(line)
                return (
                    None
                    if find_phase(seen) == "Succeeded"
                    else find_problem(seen) or PodProblem(text="")
                )
            time.sleep(self._timeouts.poll)

    def _wait_for_start(self, name: str) -> Object | PodProblem:
        """The Pod once it runs or has ended; or what keeps it from that."""
        began = stuck_since = time.monotonic()
        while True:
            pod = self._get_pod(name)
            if pod is None:
                return PodProblem(text="it was deleted before it ran; run again")
            if find_phase(pod) != "Pending":
                return pod
            now, problem = time.monotonic(), find_problem(pod)
            self._note_placement(name, problem)
            if self._running:  # another step, which will make room
                began = now
            if problem is None or (problem.may_pass and self._placed):
                stuck_since = now
            elif now - stuck_since > self._timeouts.stuck:
                return problem
            if now - began > self._timeouts.start:
                return PodProblem(text=f"did not start within {self._timeouts.start:g} s")
            time.sleep(self._timeouts.poll)

    def _note_placement(self, name: str, problem: PodProblem | None) -> None:
        if problem is None:
            self._placed.add(name)
        else:
            self._placed.discard(name)

    def _require_not_stopped(self) -> None:
        if self._is_stopped:
            raise CancelledError

    def _get_pod(self, name: str) -> Object | None:
        """The Pod as it is now; an API server that is away is asked again for a while."""
        end = time.monotonic() + self._timeouts.unavailable
        while True:
            self._require_not_stopped()
            try:
                return self._cluster.get(POD, self._namespace, name)
            except UnavailableError:
                if time.monotonic() > end:
                    raise
            time.sleep(self._timeouts.poll)

    def _read_log(self, name: str, after: str) -> Iterator[tuple[str, str]]:
        """New lines with their moments, until the log ends or the connection does."""
        query = {"container": CONTAINER, "follow": "true", "timestamps": "true"}
        if after:
            query["sinceTime"] = after
        try:
            for line in self._cluster.stream_log(self._namespace, name, query):
                moment, _, text = line.partition(" ")
                # the kubelet counts whole seconds: what was shown comes again; and its own
                # complaints have no time
                if _MOMENT.fullmatch(moment) and moment > after:
                    yield moment, text
        except ClusterError:
            return  # of a Pod that is gone, or whose node does not answer; its status decides
