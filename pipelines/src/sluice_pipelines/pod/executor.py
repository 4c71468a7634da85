"""Runs steps as Pods: creates them, follows them to their end, shows their logs, deletes them."""

import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError
from dataclasses import dataclass

from sluice_components.step_failure import NOT_RETRIED
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import AlreadyExistsError, ClusterError, ForbiddenError, UnavailableError
from sluice_kube.resources import POD, Object, format_selector, name_of

from sluice_pipelines.pod.failure_reason import (
    POD_MARK,
    PodProblem,
    find_phase,
    find_problem,
    has_ended,
)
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
    """Timeouts for a step's Pod."""

    stuck: float = 120.0
    """Seconds to wait for a transient problem, such as a failed pull or a full node or quota."""
    start: float = 900.0
    """Seconds to wait for the Pod to start. A large image takes minutes to pull."""
    unavailable: float = 120.0
    """Seconds to wait for an unavailable API server."""
    poll: float = 0.5
    """Seconds between two requests."""


class PodExecutor:
    """Runs the steps of one run as Pods; several threads may do so at once."""

    def __init__(
        self, cluster: KubernetesClient, config: RunConfig, timeouts: PodTimeouts | None = None
    ) -> None:
        """Initialize the executor without creating any Pods."""
        self._cluster = cluster
        self._config = config
        self._timeouts = timeouts or PodTimeouts()
        self._namespace = config.namespace
        self._placed: set[str] = set()
        """Pods that are starting or running, and will free their resources for others."""
        self._running: set[str] = set()
        self._is_stopped = False

    def stop(self) -> None:
        """Stop the running steps and prevent new ones from starting."""
        self._is_stopped = True
        self.delete_leftovers()

    def delete_leftovers(self) -> int:
        """Delete leftover Pods of this pipeline and workspace, and return their number."""
        labels = {key: self._config.labels[key] for key in (PIPELINE_LABEL, WORKSPACE_LABEL)}
        selector = format_selector(labels)
        left = self._cluster.list(POD, self._namespace, selector=selector)
        for pod in left:
            self._cluster.force_delete(POD, self._namespace, name_of(pod))
        return len(left)

    def run_step(self, attempt: StepAttempt, show: Callable[[str], None]) -> bool:
        """Run a step, show its output and any Pod failure, and return whether it succeeded.

        Raises:
            ClusterError: The Pod was rejected, or the API server was unavailable for too long.
            CancelledError: The steps were stopped.
        """
        try:  # includes creation: Ctrl-C may arrive after the Pod exists but before the response
            self._create_pod(build_pod(attempt, self._config))
            show(f"Pod {self._namespace}/{attempt.name}")
            problem = self._follow(attempt.name, show)
        finally:
            self._running.discard(attempt.name)
            self._placed.discard(attempt.name)
            self._delete_pod(attempt.name, show)
        if problem is not None and problem.is_permanent:
            show(f"{NOT_RETRIED}: the Pod cannot start")
        if problem is not None and problem.text:
            show(f"{POD_MARK}{problem.text}")
        return problem is None

    def _create_pod(self, pod: Object) -> None:
        """Create the Pod, waiting if the API server is busy or parallel steps fill the quota."""
        since = time.monotonic()
        while True:
            self._require_not_stopped()  # a retry may happen after the run was stopped
            try:
                self._cluster.post(POD, pod)
            except AlreadyExistsError:  # the response to an earlier request was lost
                return
            except (ForbiddenError, UnavailableError) as error:
                since = time.monotonic() if self._placed else since
                self._require_worth_waiting(error, time.monotonic() - since)
                time.sleep(self._timeouts.poll)
            else:
                return

    def _require_worth_waiting(self, refused: ClusterError, waited: float) -> None:
        if _NO_ACCOUNT.search(str(refused)):
            raise ForbiddenError(
                f"{refused}",
                hint="create it with the Sluice Helm chart or `kubectl create serviceaccount`, or"
                " set another `service_account` in cluster.yaml",
                code="ServiceAccountNotFound",
            ) from refused
        if _NO_QUOTA in str(refused):
            if waited > self._timeouts.stuck:
                raise ForbiddenError(
                    f"{refused}",
                    hint="lower the resources of the step, or raise the ResourceQuota",
                    code="QuotaExceeded",
                ) from refused
        elif isinstance(refused, ForbiddenError) or waited > self._timeouts.unavailable:
            raise refused

    def _delete_pod(self, name: str, show: Callable[[str], None]) -> None:
        """Delete the Pod. The step's result remains valid if the API server is unavailable."""
        try:
            self._cluster.force_delete(POD, self._namespace, name)
        except UnavailableError as error:
            show(f"{error}; the next run will delete the Pod")

    def _follow(self, name: str, show: Callable[[str], None]) -> PodProblem | None:
        """Follow a Pod to its end and return its problem, or None if it succeeded.

        The problem's text is empty if the log already shows the cause.
        """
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
                return PodProblem(
                    text="the Pod was deleted while it was running; run the command again"
                )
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
        """Return the Pod once it is running or has ended, or the problem that blocks it."""
        began = stuck_since = time.monotonic()
        while True:
            pod = self._get_pod(name)
            if pod is None:
                return PodProblem(
                    text="the Pod was deleted before it started; run the command again"
                )
            if find_phase(pod) != "Pending":
                return pod
            now, problem = time.monotonic(), find_problem(pod)
            self._note_placement(name, problem)
            if self._running:  # another step is running and will free resources
                began = now
            if problem is None or (problem.may_pass and self._placed):
                stuck_since = now
            elif not problem.may_pass or now - stuck_since > self._timeouts.stuck:
                return problem
            if now - began > self._timeouts.start:
                return PodProblem(text=f"the Pod did not start within {self._timeouts.start:g} s")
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
        """Return the current Pod, retrying for a while if the API server is unavailable."""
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
        """Yield new log lines with timestamps until the log ends or the connection closes."""
        query = {"container": CONTAINER, "follow": "true", "timestamps": "true"}
        if after:
            query["sinceTime"] = after
        try:
            for line in self._cluster.stream_log(self._namespace, name, query):
                moment, _, text = line.partition(" ")
                # The kubelet rounds `sinceTime` to whole seconds, so it repeats lines. Its own
                # error messages have no timestamp.
                if _MOMENT.fullmatch(moment) and moment > after:
                    yield moment, text
        except ClusterError:
            return  # the Pod is gone or its node is unreachable, so rely on its status
