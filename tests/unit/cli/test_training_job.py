"""Following a training Job. tests/e2e/test_stack.py runs a real one."""

import json
from dataclasses import dataclass, field

import pytest
from sluice.services.training.job import TrainingJob, start_job
from sluice.services.training.worker import MARK
from sluice_components.project.load import load_project
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import CONFIG_MAP, JOB, POD
from sluice_pipelines.errors import PipelineError
from sluice_pipelines.pod.executor import PodTimeouts
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.train import ClusterTarget
from support.data.training_projects import write_tumour_project
from support.kube.memory_api_server import MemoryApiServer
from support.kube.pod_node import killed_for_memory
from support.messages import raises

RUNNING = {"phase": "Running"}
UNSCHEDULED = {
    "phase": "Pending",
    "conditions": [{"type": "PodScheduled", "status": "False", "message": "Insufficient cpu"}],
}


def pull_failed(message):
    waiting = {"reason": "ErrImagePull", "message": message}
    return {"phase": "Pending", "containerStatuses": [{"state": {"waiting": waiting}}]}


def report(state, **outcome):
    step = {"name": "train", "state": state, "seconds": 1.0, "note": ""}
    return MARK + json.dumps({"steps": [step]} | outcome)


@dataclass
class ScriptedApi:
    """Each poll gets the next Pod status and log. An exception in the script is raised."""

    script: list
    refusal: str = ""
    deleted: list = field(default_factory=list)

    def get(self, *_):
        self.now = self.script.pop(0) if self.script else None
        if isinstance(self.now, Exception):
            raise self.now
        return {} if self.now else None

    def list(self, kind, *_, **__):
        if kind is not POD:
            return [{"note": self.refusal}] if self.refusal else []
        status = self.now and self.now[0]
        spec = {"containers": [{"resources": {"limits": {"memory": "8Gi"}}}]}
        return [{"metadata": {"name": "pod"}, "spec": spec, "status": status}] if status else []

    def stream_log(self, *_):
        return self.now[1]

    def force_delete(self, _kind, _namespace, name):
        self.deleted.append(name)


def follow(api, on_progress=lambda _: None, stuck=60.0):
    timeouts = PodTimeouts(poll=0, stuck=stuck)
    return TrainingJob(api=api, namespace="ml", name="train-1", timeouts=timeouts).follow(
        on_progress
    )


def test_progress_and_the_result_survive_a_late_start_an_outage_and_a_cut_line():
    done = report("done", result={"model": "models:/churn/1"})
    script = [
        (None, []),
        (UNSCHEDULED, []),
        (pull_failed("429 Too Many Requests"), []),
        (RUNNING, ["a warning", report("running"), done[:30]]),
        UnavailableError("restarting"),
        ({"phase": "Succeeded"}, [done, "a warning at exit"]),
    ]
    shown = []
    assert follow(ScriptedApi(script), shown.append)["result"] == {"model": "models:/churn/1"}
    assert [step.state for (step,) in shown] == ["running", "done"]


def test_the_error_of_a_step_keeps_its_code():
    log = [report("failed", error="register: roc_auc is too low", code="Acceptance")]
    with raises(PipelineError, "Acceptance", "roc_auc", "kubectl logs -n ml job/train-1"):
        follow(ScriptedApi([(RUNNING, log)]))


@pytest.mark.parametrize(
    ("script", "named"),
    [([(killed_for_memory({}), [report("running")])], "8Gi"), ([(RUNNING, [])], "deleted")],
)
def test_a_job_that_ends_without_a_result_has_failed(script, named):
    with raises(PipelineError, "PodFailed", "train-1", named):
        follow(ScriptedApi(script))


@pytest.mark.parametrize(
    ("status", "refusal", "stuck", "named"),
    [
        (pull_failed("nowhere/none:1: not found"), "", 60, "nowhere/none:1"),
        (None, 'serviceaccount "runner" not found', 60, "runner"),
        (UNSCHEDULED, "", -1, "Insufficient cpu"),
    ],
)
def test_a_job_that_cannot_start_is_deleted(status, refusal, stuck, named):
    api = ScriptedApi([(status, [])], refusal)
    with raises(PipelineError, "PodFailed", "ml/train-1", named):
        follow(api, stuck=stuck)
    assert api.deleted == ["train-1"]


class JobApi(MemoryApiServer):
    post = MemoryApiServer.create


def test_a_retry_follows_the_job_with_its_key_unless_that_cannot_succeed(tmp_path):
    api, project = JobApi(), load_project(write_tumour_project(tmp_path))
    cluster = ClusterTarget(settings=ClusterSettings(namespace="ml"), manifest={})

    def start(key):
        return start_job(api, project, cluster, "", key)

    first = start("monday")
    assert start("monday") == first
    api.paint(JOB, "ml", first, {"failed": 1})
    second = start("monday")
    api.delete(CONFIG_MAP, "ml", second)
    assert len({first, second, start("monday"), start("tuesday"), start(""), start("")}) == 6
