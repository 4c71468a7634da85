"""Trains in a single Job, for an installation without Kubeflow or for a quick run."""

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final
from uuid import uuid4

from sluice_base.errors import load_error
from sluice_base.text import Text
from sluice_components.parameter import pack
from sluice_components.project.config import Project, as_parameter
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ClusterError, UnavailableError
from sluice_kube.resources import (
    CONFIG_MAP,
    EVENT,
    JOB,
    MANAGED_BY,
    POD,
    Object,
    has_condition,
    name_of,
)
from sluice_pipelines.errors import PipelineError
from sluice_pipelines.pod.executor import PodTimeouts
from sluice_pipelines.pod.failure_reason import find_phase, find_problem, has_ended
from sluice_pipelines.pod.spec import CONTAINER, PIPELINE_LABEL
from sluice_pipelines.progress import OnProgress, Step, StepState
from sluice_pipelines.settings import ClusterSettings, StepSettings, is_own_task
from sluice_pipelines.to_kubeflow import START_SECONDS, USER
from sluice_pipelines.train import ClusterTarget

from sluice.services.doctor.images import PULL_ERRORS, is_pull_hopeless
from sluice.services.idempotency import KEY_LABEL
from sluice.services.messages.python_wording import parse_stored
from sluice.services.training.worker import MARK

Plain = dict[str, Any]
KEEP_SECONDS: Final = 24 * 3600
"""How long a finished Job and its log are kept."""
_WORKER: Final = "sluice.services.training.worker"
_REQUEST: Final = "/etc/sluice/request.json"
_LOG_QUERY: Final = {"container": CONTAINER, "tailLines": "20"}
_LONGEST_NAME: Final = 63
_IDS: Final = ("runAsUser", "runAsGroup", "fsGroup")
_TIMEOUTS: Final = PodTimeouts(poll=1.0)


def start_job(
    api: KubernetesClient,
    project: Project,
    cluster: ClusterTarget,
    commit: str,
    key: str = "",
    *,
    trainer: str = "",
) -> str:
    """Create the Job and the ConfigMap with its request, and return their name.

    If a Job has the digest of an idempotency key and has not failed, its name is returned instead.
    """
    settings, suffix = cluster.settings, f"-{uuid4().hex[:6]}"
    pipeline = f"train-{project.name}"[: _LONGEST_NAME - len(suffix)].rstrip("-")
    labels = MANAGED_BY | {PIPELINE_LABEL: pipeline} | ({KEY_LABEL: key} if key else {})
    selector = f"{PIPELINE_LABEL}={pipeline},{KEY_LABEL}={key}"
    for earlier in api.list(JOB, settings.namespace, selector=selector) if key else ():
        if _can_succeed(api, earlier):
            return name_of(earlier)
    metadata = {"name": pipeline + suffix, "namespace": settings.namespace, "labels": labels}
    request = {
        "project": as_parameter(project),
        "settings": settings.model_dump(mode="json", exclude_unset=True),
        "manifest": pack(dict(cluster.manifest)),
        "commit": commit,
        "trainer": trainer,
    }
    job = api.post(JOB, _build_job(metadata, settings, "tune" if project.tune else "train"))
    owner = {key: job[key] for key in ("apiVersion", "kind")}
    owner |= {key: job["metadata"][key] for key in ("name", "uid")}
    data = {"request.json": json.dumps(request)}
    try:
        api.post(CONFIG_MAP, {"metadata": metadata | {"ownerReferences": [owner]}, "data": data})
    except BaseException:
        api.force_delete(JOB, settings.namespace, name_of(job))
        raise
    return name_of(job)


def _can_succeed(api: KubernetesClient, job: Object) -> bool:
    if job.get("status", {}).get("failed") or has_condition(job, "Failed"):
        return False
    # A client that was killed between the two requests left a Job that cannot start.
    return api.get(CONFIG_MAP, job["metadata"]["namespace"], name_of(job)) is not None


def _build_job(metadata: Plain, settings: ClusterSettings, longest_step: str) -> Plain:
    """Build a Job with the resources of its longest step. A failed Job is not retried."""
    limits = settings.step(longest_step)
    waited = limits.timeout + settings.deploy.wait if settings.deploy else limits.timeout
    pod = build_pod(settings, limits, metadata["name"], (_WORKER, _REQUEST))
    spec = {
        "template": {"metadata": {"labels": metadata["labels"]}, "spec": pod},
        "backoffLimit": 0,
        "activeDeadlineSeconds": int(waited.total_seconds()) + START_SECONDS,
        "ttlSecondsAfterFinished": KEEP_SECONDS,
    }
    return {"metadata": metadata, "spec": spec}


def build_pod(
    settings: ClusterSettings, limits: StepSettings, config_map: str, worker: tuple[str, str]
) -> Plain:
    """Build a Pod that runs all steps. `worker` is a module and its file in the ConfigMap."""
    claims = dict(enumerate(settings.claims.values()))
    return {
        "restartPolicy": "Never",
        "serviceAccountName": settings.service_account,
        "automountServiceAccountToken": settings.deploy is not None,
        "enableServiceLinks": False,
        "imagePullSecrets": [{"name": name} for name in settings.pull_secrets],
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}
        | dict.fromkeys(() if settings.omit_user_ids else _IDS, USER),
        "containers": [_build_container(settings, limits, *worker)],
        "volumes": [
            {"name": "tmp", "emptyDir": {}},
            {"name": "request", "configMap": {"name": config_map}},
            *(
                {"name": f"claim-{number}", "persistentVolumeClaim": {"claimName": claim}}
                for number, claim in claims.items()
            ),
        ],
    }


def _build_container(
    settings: ClusterSettings, limits: StepSettings, module: str, file: str
) -> Plain:
    token = {"name": settings.ledger_secret, "key": "training-token", "optional": True}
    key = {"name": settings.signing_secret, "key": "key", "optional": True}
    own = (one.image for name, one in settings.steps.items() if is_own_task(name))
    return {
        "name": CONTAINER,
        "image": next(
            filter(None, (limits.image, settings.step("train").image, *own)), settings.image
        ),
        "command": ["python", "-m", module, file],
        "envFrom": [
            {"configMapRef": {"name": settings.config_map, "optional": True}},
            {"secretRef": {"name": settings.secret, "optional": True}},
        ],
        "env": [
            {"name": "SLUICE_LEDGER_TOKEN", "valueFrom": {"secretKeyRef": token}},
            {"name": "SLUICE_SIGNING_KEY", "valueFrom": {"secretKeyRef": key}},
        ],
        "resources": {
            "requests": {"cpu": limits.cpu, "memory": limits.memory},
            "limits": {"cpu": limits.cpu_limit, "memory": limits.memory_limit},
        },
        "volumeMounts": [
            {"name": "tmp", "mountPath": "/tmp"},  # noqa: S108 - the only writable folder
            {"name": "request", "mountPath": file.rpartition("/")[0]},
            *({"name": f"claim-{n}", "mountPath": path} for n, path in enumerate(settings.claims)),
        ],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingJob:
    """A Job that `start_job` created."""

    api: KubernetesClient
    namespace: str
    name: str
    timeouts: PodTimeouts = _TIMEOUTS

    @property
    def log_command(self) -> str:
        """The command that prints the Job's log."""
        return f"kubectl logs -n {self.namespace} job/{self.name}"

    def follow(self, on_progress: OnProgress) -> Plain:
        """Show the steps until the Job ends, and return its last report.

        Raises:
            PipelineError: The training failed, or its Pod cannot start.
        """
        began = time.monotonic()
        for pod in self._watch_pod():
            if pod is None or find_phase(pod) == "Pending":
                self._check_start(pod, time.monotonic() - began)
                continue
            report = self._read_report(pod)
            on_progress(tuple(_parse_step(step) for step in report.get("steps", ())))
            if "result" in report:
                return report
            if "error" in report:
                raise self._restore_failure(report)
            if has_ended(pod):
                problem = find_problem(pod)
                raise self._failure(problem.text if problem else "it ended without a result")
        raise self._failure("it was deleted, timed out or lost its Pod")

    def _watch_pod(self) -> Iterator[Object | None]:
        """Yield the Pod at intervals while there is or can be one. Tolerate a short outage."""
        last_seen = time.monotonic()
        while True:
            try:
                job = self.api.get(JOB, self.namespace, self.name)
                pods = self.api.list(POD, self.namespace, selector=f"job-name={self.name}")
            except UnavailableError:
                if time.monotonic() - last_seen > self.timeouts.unavailable:
                    raise
            else:
                last_seen = time.monotonic()
                if job is None or (not pods and has_condition(job, "Complete", "Failed")):
                    return
                yield pods[0] if pods else None
            time.sleep(self.timeouts.poll)

    def _check_start(self, pod: Object | None, waited: float) -> None:
        """Delete a Job that cannot start. A full node or a busy registry is worth waiting for."""
        if pod is None:
            reason = self._find_refusal()
            is_final = "exceeded quota" not in reason
        else:
            problem = find_problem(pod)
            reason = problem.text if problem else ""
            is_pull = problem is not None and problem.waiting_reason in PULL_ERRORS
            is_final = is_pull and is_pull_hopeless(reason)
        if reason and (is_final or waited > self.timeouts.stuck):
            self.api.force_delete(JOB, self.namespace, self.name)
            raise PipelineError(
                f"Job {self.namespace}/{self.name} cannot start: {reason}", code="PodFailed"
            )

    def _find_refusal(self) -> str:
        with suppress(ClusterError):
            fields = f"regarding.name={self.name},reason=FailedCreate"
            for event in self.api.list(EVENT, self.namespace, fields=fields):
                return str(event.get("note", ""))
        return ""

    def _read_report(self, pod: Object) -> Plain:
        for line in reversed(self._read_log(pod)):
            if line.startswith(MARK):
                with suppress(ValueError):  # the last line may be incomplete
                    return dict(json.loads(line.removeprefix(MARK)))
        return {}

    def _read_log(self, pod: Object) -> list[str]:
        """Read the end of the log. A log that stays unreadable is an error, but not the Job's."""
        deadline = time.monotonic() + self.timeouts.unavailable
        while True:
            try:
                return list(self.api.stream_log(self.namespace, name_of(pod), _LOG_QUERY))
            except UnavailableError:
                if time.monotonic() > deadline:
                    raise
            time.sleep(self.timeouts.poll)

    def _restore_failure(self, report: Plain) -> PipelineError:
        reason = parse_stored(report["error"])
        error = self._failure(reason, report["code"], report.get("cause_code", ""))
        if "cause" in report:  # the Job's image may be older than this client
            cause = load_error(report["cause"])
            error.hint, error.params = cause.hint, cause.params | {"log": self.log_command}
            error.problem = cause.problem if cause.hint else error.problem
        return error

    def _failure(self, reason: str, code: str = "", cause_code: str = "") -> PipelineError:
        return PipelineError(
            Text("Job {} failed: {} (log: `{}`)", self.name, reason, self.log_command),
            code=code or "PodFailed",
            cause_code=cause_code,
        )


def _parse_step(step: Plain) -> Step:
    return Step(
        name=step["name"],
        state=StepState(step["state"]),
        seconds=step["seconds"],
        note=step["note"],
    )
