"""The cluster launcher, which runs each task as a Job from a CronJob in the same namespace.

The CronJob provides the image, command, service account and Secrets, and its label specifies which
deployment may use it. The author of a ModelDeployment therefore cannot choose the code, and the
monitor holds no credentials.
"""

import copy
import math
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Final

from sluice_core.api.trainingrun import TrainingState
from sluice_kube.errors import AlreadyExistsError, ForbiddenError, InvalidError
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.resources import (
    CRON_JOB,
    JOB,
    MANAGED_BY,
    MODEL_DEPLOYMENT,
    POD,
    TRAINING_RUN,
    Object,
    labels_of,
    list_conditions,
    name_of,
    namespace_of,
)

from sluice_monitor.retraining.launcher import (
    REQUEST_VARIABLE,
    TERMINATION_LOG,
    LaunchError,
    Report,
    Task,
    parse_report,
    report_timeout,
)
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_monitor.retraining.runs import build_owner

RETRAINS_LABEL: Final = "sluice.dev/retrains"
CHECK_TTL_SECONDS: Final = 600
OUT_OF_MEMORY: Final = "the Job's Pod ran out of memory; increase the memory limit in the CronJob"
_NO_BACKUP: Final = {"velero.io/exclude-from-backup": "true"}
"""A restored Job that had failed or was running would train again, bypassing all limits."""


def build_cluster_retrainer(
    api: KubernetesApi, namespaces: Sequence[str] = (), max_runs: int = 2
) -> Retrainer:
    """Build the cluster retrainer. `max_runs` limits concurrent runs across deployments."""
    return Retrainer(api, JobLauncher(api), namespaces=namespaces, max_runs=max_runs)


class JobLauncher:
    """A `Launcher` of Jobs, which Kubernetes stops and deletes by deadline, owner and TTL."""

    def __init__(self, api: KubernetesApi) -> None:
        self._api = api

    def start(self, task: Task) -> str:
        """See `Launcher`."""
        namespace, name = namespace_of(task.deployment), task.request.name
        try:
            if self._api.get(JOB, namespace, name) is None:
                with suppress(AlreadyExistsError):
                    self._api.create(JOB, _build_job(task, self._read_template(task)))
        except ForbiddenError as error:
            raise LaunchError(
                f"cannot create the Job: {error}; check that the Helm value"
                " operator.monitor.retraining is enabled and that its namespaces include"
                f" {namespace}",
                code="JobForbidden",
            ) from error
        except InvalidError as error:
            raise LaunchError(f"cannot create the Job: {error}", code="JobRejected") from error
        return f"kubectl logs --namespace {namespace} job/{name}"

    def poll(self, namespace: str, name: str) -> Report | None:
        """See `Launcher`."""
        job = self._api.get(JOB, namespace, name)
        if job is None:
            return None
        selector = f"batch.kubernetes.io/controller-uid={job['metadata']['uid']}"
        pods = self._api.list(POD, namespace, selector=selector)
        state = _find_worker_state(pods[-1]) if pods else {}
        conditions = list_conditions(job)
        reasons = {one["type"]: one.get("reason") for one in conditions if one["status"] == "True"}
        # a sidecar keeps the Job from ending until its deadline, which deletes the report
        if "terminated" in state or reasons.keys() & {"Complete", "Failed"}:
            is_late = "DeadlineExceeded" in reasons.values()
            return _report_end(job, state.get("terminated", {}), is_late=is_late)
        if state and "waiting" not in state:
            return Report()
        unmet = (one for pod in pods[-1:] for one in list_conditions(pod))
        reason = state.get("waiting", {}).get("reason") or next(
            (one.get("message") for one in unmet if one.get("reason") == "Unschedulable"), "Pending"
        )
        return Report(
            message=(
                f"the Job's Pod has not started ({reason}); see `kubectl describe --namespace"
                f" {namespace} job/{name}`"
            )
        )

    def release(self, name: str) -> None:
        """See `Launcher`."""

    def close(self) -> None:
        """Do nothing. Jobs keep running, and the next monitor tracks them."""

    def _read_template(self, task: Task) -> Object:
        namespace, name = namespace_of(task.deployment), task.retraining.cron_job
        if name is None and task.request.backtest:
            raise LaunchError(
                "the backtest step has no cronJob; set one, or run `sluice rollout backtest`",
                code="MissingCronJob",
            )
        if name is None:
            raise LaunchError(
                "spec.retraining.cronJob is missing; set it to the name of a suspended CronJob",
                code="MissingCronJob",
            )
        found, deployment = self._api.get(CRON_JOB, namespace, name), name_of(task.deployment)
        about = f"CronJob {name} in namespace {namespace}"
        if found is None:
            raise LaunchError(
                f"{about} does not exist; create it, or correct spec.retraining.cronJob",
                code="CronJobNotFound",
            )
        if labels_of(found).get(RETRAINS_LABEL) != deployment:
            raise LaunchError(
                f"{about} is not labelled for this deployment; add the label"
                f" {RETRAINS_LABEL}={deployment}",
                code="CronJobLabelMismatch",
            )
        if not found["spec"].get("suspend"):
            raise LaunchError(
                f"{about} is not suspended; set its spec.suspend to true, and put the schedule in"
                " spec.retraining.schedule",
                code="CronJobNotSuspended",
            )
        template: Object = found["spec"]["jobTemplate"]
        return template


def _build_job(task: Task, template: Object) -> Plain:
    """Build a Job with one Pod and no retries, because the policy decides on retries."""
    pod = copy.deepcopy(template["spec"]["template"])
    pod["spec"]["restartPolicy"] = "Never"
    worker = pod["spec"]["containers"][0]
    labels = pod.setdefault("metadata", {}).setdefault("labels", {})
    labels.update(_NO_BACKUP)
    command = " ".join([*worker.get("command", ()), *worker.get("args", ())])
    if task.request.backtest or "--kubeflow" not in command:
        labels[RETRAINS_LABEL] = name_of(task.deployment)  # Kubeflow's NetworkPolicy excludes it
    # the kubelet would expand $(NAME) in a reason to that variable, which may hold a secret
    request = task.request.model_dump_json().replace("$", r"\u0024")
    others = [one for one in worker.get("env", ()) if one["name"] != REQUEST_VARIABLE]
    worker["env"] = [*others, {"name": REQUEST_VARIABLE, "value": request}]
    worker["terminationMessagePath"] = TERMINATION_LOG
    given = template.get("metadata", {})
    owner = (TRAINING_RUN, task.run) if task.run else (MODEL_DEPLOYMENT, task.deployment)
    return {
        "metadata": {
            "name": task.request.name,
            "namespace": namespace_of(task.deployment),
            "labels": given.get("labels", {})
            | MANAGED_BY
            | _NO_BACKUP
            | {RETRAINS_LABEL: name_of(task.deployment)},
            "annotations": given.get("annotations", {}),
            "ownerReferences": [build_owner(*owner)],
        },
        "spec": {
            "template": pod,
            "backoffLimit": 0,
            "activeDeadlineSeconds": math.ceil(task.timeout.total_seconds()),
            **({} if task.run else {"ttlSecondsAfterFinished": CHECK_TTL_SECONDS}),
        },
    }


def _find_worker_state(pod: Object) -> Object:
    """Return the worker's container state. A webhook may have inserted containers before it."""
    workers = {
        container["name"]
        for container in pod["spec"]["containers"]
        if any(one["name"] == REQUEST_VARIABLE for one in container.get("env", ()))
    }
    statuses = pod.get("status", {}).get("containerStatuses", ())
    return next((one["state"] for one in statuses if one["name"] in workers), {})


def _report_end(job: Object, terminated: Object, *, is_late: bool) -> Report:
    report = parse_report(terminated.get("message", ""))
    if is_late and not (report and report.model):
        return report_timeout(timedelta(seconds=job["spec"]["activeDeadlineSeconds"]))
    if report:
        return report
    if terminated.get("reason") == "OOMKilled":
        return Report(state=TrainingState.FAILED, message=OUT_OF_MEMORY)
    how = f"exit code {terminated['exitCode']}" if terminated else "its Pod no longer exists"
    return Report(
        state=TrainingState.INTERRUPTED,
        message=(
            f"Job {name_of(job)} ended without a report ({how}); check its log, and that its first"
            " container runs sluice_monitor.retraining.worker"
        ),
    )
