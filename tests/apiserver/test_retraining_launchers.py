"""The launcher contract, for real processes, Jobs on a real API server and the scripted launcher.

No controllers run, so the tests finish Jobs as the kubelet and the Job controller would.
"""

import json
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from sluice.services.deploy.retraining_job import build_cron_job
from sluice_core.api.retraining import Retraining
from sluice_core.api.trainingrun import Fingerprints, TrainingState
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import JOB, MODEL_DEPLOYMENT, POD, TRAINING_RUN, Kind
from sluice_monitor.retraining.job import (
    CRON_JOB,
    OUT_OF_MEMORY,
    JobLauncher,
    build_cluster_retrainer,
)
from sluice_monitor.retraining.launcher import LaunchError, Report, Request, Task
from sluice_monitor.retraining.process import ProcessLauncher
from sluice_operator.local_mode.home import Home
from sluice_pipelines.settings import ClusterSettings
from support.cli.printed import find_line
from support.eventually import eventually
from support.kube.sluice_kinds import install_kinds
from support.monitor.retraining_world import Deployed, RetrainingWorld

DONE = Report(state=TrainingState.SUCCEEDED, model="models:/churn/2")
ACCOUNT = Kind(group="", version="v1", kind="ServiceAccount", plural="serviceaccounts")
WORKER = """
import os, pathlib, sys, time
report, project = map(pathlib.Path, sys.argv[-2:])
print(os.getpid(), flush=True)
while not project.read_text():
    time.sleep(0.02)
report.write_text(project.read_text())
"""
"""A worker that reports what the test writes into its project file."""


class Site:
    def __init__(self, deployed: Deployed, launcher) -> None:
        self.deployed, self.launcher = deployed, launcher
        self.api, self.namespace = deployed.api, deployed.namespace
        self.task = Task(
            request=Request(name="task", tags=(("reason", "costs $(PRICE)"),)),
            retraining=Retraining.model_validate(deployed.body["spec"]["retraining"]),
            timeout=timedelta(minutes=5),
            deployment=deployed.body,
            run=deployed.ask("by.hand"),
        )

    def poll(self) -> Report | None:
        return self.launcher.poll(self.namespace, "task")

    def await_end(self) -> Report:
        eventually(lambda: self.poll().has_ended)
        return self.poll()

    def end(self, text: str) -> None:
        self.launcher.reports["task"] = Report.model_validate_json(text)


class Laptop(Site):
    def __init__(self, folder: Path) -> None:
        self.home, self.project = Home(root=folder / ".sluice"), folder / "sluice.yaml"
        self.home.create()
        self.project.touch()
        launcher = ProcessLauncher(self.home, folder, (sys.executable, "-I", "-S", "-c", WORKER))
        super().__init__(Deployed(self.home.objects, "churn"), launcher)

    def start_process(self) -> Path:
        log = Path(self.launcher.start(self.task))
        return Path("/proc", eventually(lambda: log.exists() and log.read_text().strip()))

    def end(self, text: str) -> None:
        self.project.write_text(text)


class Cluster(Site):
    def __init__(self, api: KubernetesClient, namespace: str) -> None:
        settings = ClusterSettings(namespace=namespace)
        self.cron_job = api.create(CRON_JOB, build_cron_job("train-churn", "churn", settings))
        api.create(
            ACCOUNT, {"metadata": {"name": settings.service_account, "namespace": namespace}}
        )
        super().__init__(Deployed(api, "churn", namespace, cronJob="train-churn"), JobLauncher(api))

    def end(self, text: str, reason: str = "Error", job_reason: str = "BackoffLimitExceeded"):
        (job,) = [one for one in self.api.list(JOB, self.namespace) if not one["status"]]
        template, now = job["spec"]["template"], "2026-01-01T00:00:00Z"
        where = {"name": job["metadata"]["name"], "namespace": self.namespace}
        pod = self.api.post(POD, template | {"metadata": template["metadata"] | where})
        code = int("Succeeded" not in text)
        state = {"terminated": {"exitCode": code, "reason": reason, "message": text}}
        pod["status"]["containerStatuses"] = [{"name": "main", "state": state}]
        self.api.replace_status(POD, pod)
        if not job_reason:
            return
        types = ("FailureTarget", "Failed") if code else ("SuccessCriteriaMet", "Complete")
        conditions = [{"type": one, "status": "True", "reason": job_reason} for one in types]
        times = {"startTime": now} | ({} if code else {"completionTime": now})
        self.api.replace_status(JOB, job | {"status": {"conditions": conditions, **times}})


@pytest.fixture(scope="module")
def api(control_plane) -> KubernetesClient:
    install_kinds(control_plane)
    return KubernetesClient(login(control_plane.kubeconfig))


@pytest.fixture
def cluster(api, namespace) -> Cluster:
    return Cluster(api, namespace)


@pytest.fixture
def laptop(tmp_path):
    site = Laptop(tmp_path)
    yield site
    site.launcher.close()


@pytest.fixture
def scripted() -> Site:
    world = RetrainingWorld()
    return Site(world, world.launcher)


@pytest.fixture
def site(request) -> Site:
    return request.getfixturevalue(request.param)


real_sites = pytest.mark.parametrize("site", ["laptop", "cluster"], indirect=True)


@pytest.mark.parametrize("site", ["laptop", "cluster", "scripted"], indirect=True)
def test_a_task_runs_once_however_often_it_is_started(site) -> None:
    assert site.poll() is None
    assert site.launcher.start(site.task) == site.launcher.start(site.task)
    assert not site.poll().has_ended
    site.end(DONE.model_dump_json())
    assert site.await_end() == DONE
    site.launcher.start(site.task)
    assert site.poll() == DONE


@real_sites
@pytest.mark.parametrize("text", ["Segmentation fault", '{"state": "Pending"}'])
def test_a_worker_that_leaves_no_report_counts_as_interrupted(site, text) -> None:
    site.launcher.start(site.task)
    site.end(text)
    assert site.await_end().state is TrainingState.INTERRUPTED


@real_sites
def test_a_task_that_hangs_fails_at_its_timeout(site) -> None:
    site.launcher.start(replace(site.task, timeout=timedelta(seconds=1)))
    if isinstance(site, Cluster):
        site.end('{"state": "Interrupted"}', job_reason="DeadlineExceeded")
    assert site.await_end().state is TrainingState.FAILED
    find_line(site.poll().message, "1s", "spec.retraining.timeout")


@real_sites
@pytest.mark.parametrize("named", [{}, {"project": "absent", "cronJob": "absent"}])
def test_a_task_that_cannot_start_is_reported_with_the_field_at_fault(site, named) -> None:
    with pytest.raises(LaunchError, match=r"spec\.retraining\.(project|cronJob)"):
        site.launcher.start(replace(site.task, retraining=Retraining.model_validate(named)))
    assert site.poll() is None


def test_a_process_exits_with_its_launcher_and_the_next_launcher_reports_why(
    laptop, tmp_path
) -> None:
    process = laptop.start_process()
    laptop.launcher.close()
    assert not process.exists()
    assert "sluice down" in ProcessLauncher(laptop.home, tmp_path).poll("default", "task").message


@pytest.mark.parametrize(("kind", "name"), [(TRAINING_RUN, "by.hand"), (MODEL_DEPLOYMENT, "churn")])
def test_a_process_ends_when_its_owner_is_deleted(laptop, kind, name) -> None:
    process = laptop.start_process()
    assert process.exists()
    laptop.api.delete(kind, "default", name)
    eventually(lambda: not process.exists())


@pytest.mark.parametrize(
    ("part", "change", "code"),
    [
        ("metadata", {"labels": {"sluice.dev/retrains": "other"}}, "CronJobLabelMismatch"),
        ("spec", {"suspend": False}, "CronJobNotSuspended"),
    ],
)
def test_a_cronjob_must_be_reserved_for_the_deployment(cluster, part, change, code) -> None:
    cluster.api.replace(CRON_JOB, cluster.cron_job | {part: cluster.cron_job[part] | change})
    with pytest.raises(LaunchError) as error:
        cluster.launcher.start(cluster.task)
    assert error.value.code == code


def test_a_missing_permission_is_reported_with_the_chart_value(cluster, control_plane) -> None:
    launcher = JobLauncher(KubernetesClient(login(control_plane.kubeconfig_for("monitor"))))
    with pytest.raises(LaunchError, match=r"operator\.monitor\.retraining"):
        launcher.start(cluster.task)


def test_a_job_belongs_to_its_run_and_a_reason_stays_text(cluster) -> None:
    cluster.launcher.start(cluster.task)
    job = cluster.api.get(JOB, cluster.namespace, "task")
    value = job["spec"]["template"]["spec"]["containers"][0]["env"][-1]["value"]
    assert "$" not in value
    assert json.loads(value)["tags"] == [["reason", "costs $(PRICE)"]]
    assert job["metadata"]["ownerReferences"][0]["name"] == "by.hand"
    cluster.end("", reason="OOMKilled")
    assert OUT_OF_MEMORY in cluster.poll().message


@pytest.mark.parametrize(
    ("text", "reason", "state"),
    [
        (DONE.model_dump_json(), "Completed", "Succeeded"),
        ('{"state": "Refused"}', "Error", "Refused"),
        ("", "OOMKilled", "Failed"),
    ],
)
def test_a_task_ends_with_its_worker_even_if_a_sidecar_keeps_the_job_running(
    cluster, text, reason, state
):
    cluster.launcher.start(cluster.task)
    cluster.end(text, reason, job_reason="")
    assert cluster.poll().state == state


def test_a_worker_stopped_at_the_deadline_fails_before_its_job_does(cluster) -> None:
    cluster.launcher.start(cluster.task)
    cluster.end('{"state": "Interrupted"}', job_reason="")
    condition = {"type": "FailureTarget", "status": "True", "reason": "DeadlineExceeded"}
    job = cluster.api.get(JOB, cluster.namespace, "task")
    cluster.api.replace_status(JOB, job | {"status": {"conditions": [condition]}})
    find_line(cluster.poll().message, "5m", "spec.retraining.timeout")


def test_jobs_and_their_pods_are_excluded_from_backups(cluster) -> None:
    cluster.launcher.start(cluster.task)
    cluster.end("")
    for kind in (JOB, POD):
        selector = "velero.io/exclude-from-backup=true"
        assert len(cluster.api.list(kind, cluster.namespace, selector=selector)) == 1


@pytest.mark.parametrize(
    ("options", "backtest", "is_excluded"),
    [([], "", True), (["--kubeflow"], "", False), (["--kubeflow"], "{}", True)],
)
def test_only_a_worker_that_trains_in_kubeflow_lacks_the_label_that_excludes_it(
    cluster, options, backtest, is_excluded
) -> None:
    cron_job = cluster.cron_job
    cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]["args"] = options
    cluster.api.replace(CRON_JOB, cron_job)
    cluster.launcher.start(replace(cluster.task, request=Request(name="task", backtest=backtest)))
    pod = cluster.api.get(JOB, cluster.namespace, "task")["spec"]["template"]
    assert ("sluice.dev/retrains" in pod["metadata"]["labels"]) == is_excluded


def test_manual_and_drift_runs_execute_as_jobs_and_reach_their_verdicts(cluster) -> None:
    retrainer, deployed = (
        build_cluster_retrainer(cluster.api, [cluster.namespace]),
        cluster.deployed,
    )
    times = (datetime.now(UTC) + timedelta(hours=2 * number) for number in range(10))
    checked = Report(state=TrainingState.SUCCEEDED, fingerprints=Fingerprints(data="new"))
    deployed.open_incident("InputDrift")
    for report in (Report(state=TrainingState.REFUSED), checked, DONE):
        deployed.reconcile(retrainer, next(times))
        cluster.end(report.model_dump_json())
        deployed.reconcile(retrainer, next(times))
    deployed.end_rollout(2, "Promoted")
    deployed.reconcile(retrainer, next(times))
    told = [(run.name, run.spec.cause, run.outcome) for run in deployed.runs]
    assert told == [("by.hand", "Manual", "Refused"), ("churn-1", "Drift", "Promoted")]
