"""Applies the retraining policy: creates, starts and tracks a deployment's TrainingRuns.

A run is first claimed (Starting). All runs are then listed again, and the run is marked Running and
launched only if they still allow it. Of two concurrent claims, the later list sees the earlier
claim, so two runs never both start, however many monitors there are. Every write is a
compare-and-swap, and any monitor can resume from any state.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from sluice_core.api.gate import Labels
from sluice_core.api.incident import Incident, TimelineEntry
from sluice_core.api.retraining import Retraining
from sluice_core.api.server import get_model_uri
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.api.trainingrun import TrainingState
from sluice_core.controller.metadata import generation, is_deleted
from sluice_kube.errors import (
    AlreadyExistsError,
    ClusterError,
    ConflictError,
    NotFoundError,
    SluiceError,
)
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    MODEL_DEPLOYMENT,
    TRAINING_RUN,
    Object,
    name_of,
    namespace_of,
    status_of,
)

from sluice_monitor.retraining import policy
from sluice_monitor.retraining.launcher import (
    Launcher,
    LaunchError,
    Report,
    Request,
    Task,
    build_task_name,
)
from sluice_monitor.retraining.policy import Observation
from sluice_monitor.retraining.runs import (
    ACTIVE_STATES,
    Run,
    adopt_run,
    create_run,
    find_verdict,
    find_version,
    is_restored,
    list_runs,
    sort_runs,
    update_status,
)
from sluice_monitor.retraining.timeline import (
    Failure,
    build_entries,
    format_exhausted,
    format_idle,
    list_failures,
)

CLOCK_SKEW: Final = timedelta(minutes=5)
"""A timestamp further in the future predates a clock correction, and is reset to now."""
RECOUNT_INTERVAL: Final = timedelta(seconds=5)
"""The minimum interval between listings of all runs while the concurrency limit is reached."""
_NOT_CONFIGURED: Final = "the deployment has no spec.retraining; add it, then request a new run"
_RESTORED: Final = (
    "the run was requested for an earlier deployment with this name; request a new run if needed"
)
_LOST: Final = Report(
    state=TrainingState.INTERRUPTED,
    message="the training process or Job disappeared without a result",
)
log = logging.getLogger(__name__)

LONGEST_CHECK: Final = timedelta(minutes=30)
RETRY_INTERVAL: Final = timedelta(minutes=5)
"""A failed check is retried after this time, if `checkInterval` is longer."""
_POLL_INTERVAL: Final = timedelta(seconds=1)


@dataclass(frozen=True, slots=True)
class RetrainingView:
    """The retraining status that the monitor reports for a deployment."""

    message: str = ""
    entries: tuple[TimelineEntry, ...] = ()
    """All retraining entries so far for the timeline of the open incident."""
    is_exhausted: bool = False
    """Whether the open incident has used all its runs without a promotion."""
    failures: tuple[Failure, ...] = ()


@dataclass(frozen=True, slots=True)
class _Outcome:
    """What one step has done."""

    message: str = ""
    blocker: str = ""
    """A lasting reason why a trigger gets no run."""
    unreadable: str = ""
    """Why the project's inputs cannot be read."""


class Retrainer:
    """Retrains the deployments in the given namespaces, or in all. Not thread-safe."""

    def __init__(
        self,
        api: KubernetesApi,
        launcher: Launcher,
        *,
        namespaces: Sequence[str] = (),
        max_runs: int = 1,
    ) -> None:
        self._api = api
        self.launcher = launcher
        self._namespaces = tuple(namespaces) or ("",)
        self._max_runs = max_runs
        self._checks = InputChecks(launcher, limit=2 * max_runs)
        self._full_at: datetime | None = None

    def reconcile(
        self, deployment: Object, runs: Sequence[Object], incident: Incident | None, now: datetime
    ) -> RetrainingView:
        """Take the next step for one deployment, without waiting for a run."""
        if not runs and not _is_configured(deployment):
            return RetrainingView()
        seen, done = _observe(deployment, (), incident, now), _Outcome()
        try:
            seen = replace(seen, runs=sort_runs(map(Run.parse, runs)))
            seen = replace(seen, runs=[self._follow(deployment, seen, run) for run in seen.runs])
            self._prune(seen)
            if policy.list_waiting(seen.runs):
                done = _Outcome(self._serve_waiting(deployment, seen))
            elif _is_configured(deployment):
                done = self._request_run(deployment, seen)
        except (AlreadyExistsError, ConflictError, NotFoundError):
            done = _Outcome("A run was modified concurrently; checking again")
        except (SluiceError, OSError) as error:
            done = _Outcome(f"Cannot retrain: {error}")
        is_exhausted = policy.is_exhausted(seen) and not policy.has_promoted_run(seen)
        return RetrainingView(
            message=format_exhausted(seen) if is_exhausted else done.message,
            entries=tuple(build_entries(seen, done.blocker)),
            is_exhausted=is_exhausted,
            failures=tuple(list_failures(seen, done.unreadable)),
        )

    def close(self) -> None:
        """Stop the tasks that cannot outlive this process."""
        self.launcher.close()

    def _follow(self, deployment: Object, seen: Observation, run: Run) -> Run:
        """Update the status of a run."""
        limit = seen.now + CLOCK_SKEW
        ahead = [name for name, time in run.status if isinstance(time, datetime) and time > limit]
        changes: dict[str, object] = dict.fromkeys(ahead, seen.now)
        if seen.incident and run.status.started_at and not run.settled_at:
            changes["incident"] = seen.incident_name
        run = update_status(self._api, adopt_run(self._api, run, deployment), **changes)
        if run.status.state is TrainingState.PENDING and is_restored(run, deployment):
            return self._skip(seen, run, _RESTORED)
        if run.status.state is TrainingState.RUNNING:
            if not run.status.log:
                return self._launch(deployment, seen, run)
            run = self._record(run, self._poll(run) or _LOST, seen.now)
        return self._record_verdict(seen, run)

    def _record_verdict(self, seen: Observation, run: Run) -> Run:
        if run.status.state is not TrainingState.SUCCEEDED:
            return run
        verdict, cause = find_verdict(run.status, seen.rollout, seen.now) or ("", "")
        if verdict in {"", run.status.verdict}:
            return run
        return update_status(
            self._api, run, verdict=verdict, verdict_message=cause, verdict_at=seen.now
        )

    def _poll(self, run: Run) -> Report | None:
        return self.launcher.poll(namespace_of(run.body), _name_task(run))

    def _launch(self, deployment: Object, seen: Observation, run: Run) -> Run:
        # a monitor that was killed may have admitted the run long ago
        if (wait := policy.find_deployment_wait(seen)) and self._poll(run) is None:
            return update_status(self._api, run, message=wait)
        try:
            where = self.launcher.start(_build_task(deployment, seen.retraining, run))
        except LaunchError as error:
            report = Report(state=TrainingState.INTERRUPTED, message=str(error))
            return self._record(run, report, seen.now)
        log.info("%s: run %s started (%s)", seen.name, run.name, run.spec.cause)
        return update_status(self._api, run, log=where, started_at=seen.now, message="")

    def _record(self, run: Run, report: Report, now: datetime) -> Run:
        if not report.has_ended:
            return update_status(self._api, run, message=report.message)
        changes = {name: value for name, value in report if name != "rows"}
        if report.model and report.model == run.status.stable:
            rows = f" ({report.rows})" if report.rows else ""
            message = f"training reproduced {report.model}, which is already the stable model{rows}"
            changes.update(state=TrainingState.UNCHANGED, message=message)
        run = update_status(self._api, run, finished_at=now, **changes)
        log.info("%s: run %s: %s", run.spec.deployment, run.name, run.status.message)
        return run

    def _prune(self, seen: Observation) -> None:
        for run in policy.list_expired(seen):
            self.launcher.release(_name_task(run))
            uid = run.body["metadata"]["uid"]
            self._api.delete(TRAINING_RUN, namespace_of(run.body), run.name, uid=uid)

    def _request_run(self, deployment: Object, seen: Observation) -> _Outcome:
        """Request an automatic run if one is due."""
        if wait := policy.find_wait(seen):
            return _Outcome(f"No new run: {wait}")
        if not policy.needs_fingerprints(seen):
            return _Outcome(format_idle(seen))
        last = seen.started[-1].status.number if seen.started else 0
        occasion = (
            *(deployment["metadata"]["uid"], seen.generation, last),
            *(seen.incident_name, policy.find_due_time(seen)),
        )
        report = self._checks.read(deployment, seen.retraining, occasion, seen.now)
        if report is None:
            return _Outcome(self._checks.describe_wait(deployment))
        if report.fingerprints is None:
            blocker = f"the project's inputs cannot be read; `sluice monitor {seen.name}` says why"
            return _Outcome(f"Cannot retrain: {report.message}", blocker, report.message)
        proposal = policy.propose_run(seen, report.fingerprints)
        if isinstance(proposal, str):
            return _Outcome(f"No new run: {proposal}" if proposal else format_idle(seen), proposal)
        run = create_run(self._api, deployment, proposal, seen.runs)
        return _Outcome(self._serve_waiting(deployment, replace(seen, runs=[*seen.runs, run])))

    def _serve_waiting(self, deployment: Object, seen: Observation) -> str:
        run, *others = policy.list_waiting(seen.runs)
        for other in others:
            self._skip(seen, other, f"superseded by run {run.name}")
        run = self._hold_back(deployment, seen, run) or self._claim(deployment, seen, run)
        return ": ".join(
            filter(None, (f"Run {run.name} is {run.status.state}", run.status.message))
        )

    def _hold_back(self, deployment: Object, seen: Observation, run: Run) -> Run | None:
        """Skip or defer a run, or return None if it may start."""
        skip = policy.find_skip(seen, run.spec) if _is_configured(deployment) else _NOT_CONFIGURED
        if skip:
            return self._skip(seen, run, skip)
        if wait := policy.find_wait(seen, run) or self._find_capacity_wait(run, seen.now):
            return update_status(self._api, run, state=TrainingState.PENDING, message=wait)
        return None

    def _skip(self, seen: Observation, run: Run, reason: str) -> Run:
        return update_status(
            self._api,
            run,
            state=TrainingState.SKIPPED,
            message=reason,
            number=_find_next_number(seen),
            finished_at=seen.now,
        )

    def _claim(self, deployment: Object, seen: Observation, run: Run) -> Run:
        run = update_status(self._api, run, state=TrainingState.STARTING, message="")
        runs = list_runs(self._api, deployment)
        fresh = self._api.get(MODEL_DEPLOYMENT, namespace_of(deployment), seen.name)
        if fresh is None:
            return self._skip(seen, run, "the deployment was deleted")
        seen = _observe(fresh, runs, seen.incident, seen.now)
        if held := self._hold_back(fresh, seen, run):
            return held
        run = update_status(
            self._api,
            run,
            state=TrainingState.RUNNING,
            number=_find_next_number(seen),
            started_at=seen.now,
            incident=seen.incident_name,
            attempt=seen.rollout.attempt,
            stable=find_version(seen.rollout, seen.rollout.stable),
        )
        return self._launch(fresh, seen, run)

    def _find_capacity_wait(self, run: Run, now: datetime) -> str:
        if self._full_at is None or abs(now - self._full_at) >= RECOUNT_INTERVAL:
            self._full_at = now if self._count_others(run) >= self._max_runs else None
        if self._full_at is None:
            return ""
        return (
            f"other deployments are training, and the limit of concurrent runs is {self._max_runs}"
        )

    def _count_others(self, run: Run) -> int:
        """Count the other active runs, except those that ended with a deleted deployment."""
        return sum(
            self._api.get(MODEL_DEPLOYMENT, namespace_of(body), body["spec"]["deployment"])
            is not None
            for namespace in self._namespaces
            for body in self._api.list(TRAINING_RUN, namespace)
            if status_of(body).get("state") in ACTIVE_STATES
            and body["metadata"]["uid"] != run.body["metadata"]["uid"]
        )


def _is_configured(deployment: Object) -> bool:
    return bool(deployment["spec"].get("retraining"))


def _observe(
    deployment: Object, runs: Sequence[Run], incident: Incident | None, now: datetime
) -> Observation:
    labels = filter(None, (one.get("labels") for one in deployment["spec"].get("gates") or ()))
    return Observation(
        name=name_of(deployment),
        retraining=Retraining.model_validate(deployment["spec"].get("retraining") or {}),
        rollout=ModelDeploymentStatus.model_validate(status_of(deployment)),
        generation=generation(deployment),
        is_suspended=bool(deployment["spec"].get("suspend")) or is_deleted(deployment),
        created_at=datetime.fromisoformat(deployment["metadata"]["creationTimestamp"]),
        runs=runs,
        incident=incident,
        now=now,
        maturity=max((Labels.model_validate(one).maturity for one in labels), default=timedelta(0)),
    )


def _find_next_number(seen: Observation) -> int:
    return 1 + max((run.status.number for run in seen.runs), default=0)


def _name_task(run: Run) -> str:
    return build_task_name(run.name, run.body["metadata"]["uid"])


def _build_task(deployment: Object, retraining: Retraining, run: Run) -> Task:
    namespace = namespace_of(deployment)
    tags = {
        "run": f"{namespace}/{run.name}",
        "cause": run.spec.cause.value,
        "reason": run.spec.reason,
        "by": run.spec.by,
        "incident": run.status.incident,
    }
    request = Request(
        name=_name_task(run),
        deployment=f"{namespace}/{name_of(deployment)}",
        uri=get_model_uri(deployment["spec"]["model"]),
        stable=run.status.stable,
        tags=tuple((key, value) for key, value in tags.items() if value),
    )
    return Task(
        request=request,
        retraining=retraining,
        timeout=retraining.timeout,
        deployment=deployment,
        run=run.body,
    )


@dataclass(slots=True, kw_only=True)
class _Check:
    task: Task
    occasion: object
    report: Report | None = None
    obstacle: str = ""
    """Why the launcher has not started it."""
    read_at: datetime | None = None
    """When the report was first returned."""


class InputChecks:
    """Caches the last check of each deployment. After a restart, checks simply run again."""

    def __init__(self, launcher: Launcher, limit: int) -> None:
        self._launcher = launcher
        self._limit = limit
        self._last: dict[str, _Check] = {}
        self._queue: list[_Check] = []
        self._running: list[_Check] = []
        self._polled_at: datetime | None = None

    def read(
        self, deployment: Object, retraining: Retraining, occasion: object, now: datetime
    ) -> Report | None:
        """Return the report of a recent check, or None while a check is in progress.

        Args:
            deployment: The deployment whose project is checked.
            retraining: The retraining settings from its spec.
            occasion: Identifies the trigger. A check for another occasion is out of date.
            now: The current time.
        """
        self._collect_reports(now)
        key = f"{namespace_of(deployment)}/{name_of(deployment)}"
        check = self._last.get(key)
        if check and check.report and (check.occasion != occasion or _is_old(check, now)):
            self._launcher.release(check.task.request.name)
            check = None
        if check is None:
            name = build_task_name(f"{name_of(deployment)}-check", f"{key} {occasion} {now}")
            uri = get_model_uri(deployment["spec"]["model"])
            task = Task(
                request=Request(name=name, deployment=key, uri=uri, is_check=True),
                retraining=retraining,
                timeout=min(retraining.timeout, LONGEST_CHECK),
                deployment=deployment,
            )
            check = self._last[key] = _Check(task=task, occasion=occasion)
            self._queue.append(check)
        self._start_queued()
        if check.report:
            check.read_at = check.read_at or now
        return check.report

    def describe_wait(self, deployment: Object) -> str:
        """Return the state of the check for which `read` has returned None."""
        check = self._last[f"{namespace_of(deployment)}/{name_of(deployment)}"]
        if check.obstacle:
            return f"Waiting to check for changes: {check.obstacle}"
        return "Checking data, code, packages and parameters for changes"

    def _collect_reports(self, now: datetime) -> None:
        if self._polled_at and abs(now - self._polled_at) < _POLL_INTERVAL:
            return
        self._polled_at = now
        for check in self._running:
            check.report = self._poll(check)
        self._running = [check for check in self._running if check.report is None]

    def _poll(self, check: _Check) -> Report | None:
        task = check.task
        try:
            report = self._launcher.poll(namespace_of(task.deployment), task.request.name)
        except ClusterError as error:
            return _report_failure(str(error))
        if report is None:
            return _report_failure(
                "the check for changed inputs was deleted before its result was read"
            )
        check.obstacle = report.message
        return report if report.has_ended else None

    def _start_queued(self) -> None:
        while self._queue and len(self._running) < self._limit:
            check = self._queue.pop(0)
            try:
                self._launcher.start(check.task)
            except (LaunchError, ClusterError) as error:
                check.report = _report_failure(str(error))
            else:
                self._running.append(check)


def _is_old(check: _Check, now: datetime) -> bool:
    interval = check.task.retraining.check_interval
    if check.report and check.report.state is not TrainingState.SUCCEEDED:
        interval = min(interval, RETRY_INTERVAL)
    return check.read_at is not None and abs(now - check.read_at) >= interval


def _report_failure(message: str) -> Report:
    return Report(state=TrainingState.FAILED, message=message)
