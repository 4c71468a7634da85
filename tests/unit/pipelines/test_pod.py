"""The Pod of a step, and the messages about its problems."""

import json
from concurrent.futures import CancelledError, ThreadPoolExecutor
from threading import Barrier

import pytest
from sluice_components.errors import ProjectError
from sluice_components.ingest.step import fingerprint
from sluice_kube.errors import AlreadyExistsError, ForbiddenError, UnavailableError
from sluice_kube.resources import name_of
from sluice_pipelines.graph import TaskList
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.pod.executor import PodExecutor, PodTimeouts
from sluice_pipelines.pod.failure_reason import POD_MARK, find_failure_in_log, find_problem
from sluice_pipelines.pod.run import PodSteps, StepConfigs, make_pod_name
from sluice_pipelines.pod.spec import RunConfig, StepAttempt, build_pod
from sluice_pipelines.settings import ClusterSettings
from sluice_pipelines.step_call import StepCall
from sluice_pipelines.train import ClusterTarget
from support.data.training_projects import tumour_project
from support.eventually import eventually
from support.kube.pod_node import expand
from support.messages import assert_message, raises

GROUND = RunConfig(
    pipeline="train-tumours",
    namespace="ml",
    account="pipeline-runner",
    workspace="0123456789ab",
    outputs="/mnt/outputs",
)


def work(**changes):
    facts = {"step": "train", "name": "train-1", "image": "ours:1", "command": ["sh", "-c", "true"]}
    return StepAttempt(**facts | changes)


def failed(**status):
    return {
        "status": {"phase": "Failed", **status},
        "spec": {"containers": [{"resources": {"limits": {"memory": "4Gi"}}}]},
    }


def ended(code, reason):
    return [{"state": {"terminated": {"exitCode": code, "reason": reason}}}]


@pytest.fixture(scope="module")
def known(tmp_path_factory):
    settings = {"claims": {"/data": "raw-data"}, "pull_secrets": ["registry"], "deploy": None}
    cluster = ClusterTarget(settings=ClusterSettings.model_validate(settings))
    return StepConfigs.read(
        compile_pipeline(tumour_project(tmp_path_factory.mktemp("pod")), cluster)
    )


def test_a_pod_is_as_restricted_as_pod_security_demands():
    spec = build_pod(work(), GROUND)["spec"]
    (container,) = spec["containers"]
    assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
    assert spec["securityContext"]["runAsNonRoot"] is True
    assert container["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }


def test_only_steps_that_call_the_cluster_get_a_token():
    given = {
        step: build_pod(work(step=step), GROUND)["spec"]["automountServiceAccountToken"]
        for step in ("train", "register", "deploy")
    }
    assert given == {"train": False, "register": False, "deploy": True}


def test_the_compiled_settings_of_a_step_are_in_its_pod(known):
    spec = build_pod(known.build_attempt("train"), GROUND)["spec"]
    assert spec["containers"][0]["resources"]["requests"] == {"cpu": "1", "memory": "2Gi"}
    assert spec["activeDeadlineSeconds"] == 6 * 3600
    assert spec["imagePullSecrets"] == [{"name": "registry"}]
    mounts = {mount["mountPath"] for mount in spec["containers"][0]["volumeMounts"]}
    assert mounts == {"/mnt/outputs", "/tmp", "/data"}
    claims = [one for one in spec["volumes"] if "persistentVolumeClaim" in one]
    assert [one["persistentVolumeClaim"]["claimName"] for one in claims] == ["raw-data"]


def test_outputs_can_be_stored_on_a_claim():
    ground = RunConfig(
        **{name: getattr(GROUND, name) for name in RunConfig.__slots__} | {"claim": "out"}
    )
    volume = build_pod(work(), ground)["spec"]["volumes"][0]
    assert volume == {"name": "outputs", "persistentVolumeClaim": {"claimName": "out"}}


def test_an_unsupported_setting_is_rejected_instead_of_dropped():
    with raises(ProjectError, "UnsupportedPodSetting", "train", "nodeSelector"):
        build_pod(work(platform={"nodeSelector": {"labels": {"gpu": "yes"}}}), GROUND)


def test_a_missing_service_account_is_reported_with_remedies():
    class WithoutAccount:
        def post(self, *_):
            raise ForbiddenError('pods "train-1" is forbidden: serviceaccount "runner" not found')

        def force_delete(self, *_):
            """There is no Pod to delete."""

    with raises(ForbiddenError, "ServiceAccountNotFound", "service_account"):
        PodExecutor(WithoutAccount(), GROUND).run_step(work(), print)


def test_an_attempt_runs_the_compiled_command_of_its_step(known):
    attempt = known.build_attempt("ingest", "{}")
    assert attempt.step == "ingest"
    assert attempt.command[-4:] == ["--executor_input", "{}", "--function_to_execute", "ingest"]


def test_outputs_that_this_machine_does_not_see_are_named(known, tmp_path):
    class Succeeding:
        def run_step(self, attempt, show):
            return True

    task = TaskList().add(fingerprint, {"base": "", "sources": []})
    call = StepCall(step=task.step, arguments=task.arguments, folder=tmp_path)
    steps = PodSteps(Succeeding(), known, ClusterSettings())
    with raises(ProjectError, "OutputsNotMounted", "outputs_claim"):
        steps.run(task, call, print)
    (tmp_path / "executor_output.json").write_text(json.dumps({"parameterValues": {"Output": "a"}}))
    assert steps.run(task, call, print) == {"Output": "a"}


def test_pod_names_are_valid_and_unique():
    names = {make_pod_name("train-" + "x" * 60, "fingerprint") for _ in range(50)}
    assert len(names) == 50
    assert all(len(name) <= 63 and "-fingerprint-" in name for name in names)


@pytest.mark.parametrize(
    ("pod", "name"),
    [
        (failed(reason="DeadlineExceeded", message="too long"), "`timeout`"),
        (failed(reason="Evicted", message="low on memory"), "`memory`"),
        (failed(containerStatuses=ended(137, "OOMKilled")), "4Gi"),
        (failed(containerStatuses=ended(126, "Error")), "126"),
    ],
)
def test_a_terminated_pod_is_reported_with_a_remedy(pod, name):
    trouble = find_problem(pod)
    assert_message(trouble.text, name)
    assert not trouble.may_pass


def test_an_error_that_the_step_printed_itself_is_not_a_pod_problem():
    assert find_problem(failed(containerStatuses=ended(1, "Error"))) is None


def test_an_unscheduled_pod_reports_why():
    condition = {
        "type": "PodScheduled",
        "status": "False",
        "message": "0/1 nodes: Insufficient cpu",
    }
    trouble = find_problem({"status": {"phase": "Pending", "conditions": [condition]}})
    assert "Insufficient cpu" in trouble.text
    assert trouble.may_pass


@pytest.mark.parametrize("status", [{}, {"phase": "Pending"}, {"phase": "Running"}])
def test_a_starting_pod_is_not_a_problem(status):
    assert find_problem({"status": status}) is None


def test_a_pod_problem_becomes_the_reason_of_its_step():
    lines = ["Pod ml/train-1", f"    {POD_MARK}OOMKilled; raise it", "    a last line"]
    assert find_failure_in_log(lines).message == "OOMKilled; raise it"


def test_steps_that_run_at_once_are_stopped_together():
    class Cluster:
        """Has room for every Pod, and none ever ends."""

        def __init__(self):
            self.pods = {}
            self.is_full = Barrier(3, timeout=30)

        def post(self, _, pod):
            self.pods[name_of(pod)] = {**pod, "status": {"phase": "Running"}}
            self.is_full.wait()

        def get(self, _, namespace, name):
            return self.pods.get(name)

        def list(self, _, namespace, selector):
            return [*self.pods.values()]

        def stream_log(self, *_):
            return iter(())

        def force_delete(self, _, namespace, name):
            self.pods.pop(name, None)

    cluster = Cluster()
    executor = PodExecutor(cluster, GROUND, PodTimeouts(poll=0.01))
    with ThreadPoolExecutor() as threads:
        steps = [
            threads.submit(executor.run_step, work(name=name), lambda _: None)
            for name in ("one", "two")
        ]
        cluster.is_full.wait()
        executor.stop()
    assert [type(step.exception()) for step in steps] == [CancelledError] * 2
    cluster.is_full.abort()  # no further Pod is created
    with pytest.raises(CancelledError):
        executor.run_step(work(name="three"), lambda _: None)
    assert cluster.pods == {}


def test_dollar_signs_reach_a_step_unchanged():
    text = '{"price": ["$", "$$", "$(HOME)"]}'
    (container,) = build_pod(work(command=[text], variables={"A": text}), GROUND)["spec"][
        "containers"
    ]
    for word in (container["command"][0], container["env"][0]["value"]):
        assert expand(word, {"HOME": "/tmp"}) == text


NO_QUOTA = ForbiddenError('pods "x" is forbidden: exceeded quota: team, requested: limits.cpu=4')


class Crowded:
    """A cluster that rejects Pods at first, and is unavailable when they are deleted."""

    def __init__(self, *refusals):
        self.refusals, self.statuses, self.asked = list(refusals), {}, []
        self.logs = [["failed to create fsnotify watcher"], ["2026-01-01T00:00:00Z done"]]

    def post(self, *_):
        if self.refusals:
            raise self.refusals.pop(0)

    def get(self, _kind, _namespace, name):
        self.asked.append(name)
        return {"status": self.statuses.get(name, {"phase": "Succeeded"})}

    def stream_log(self, *_):
        return self.logs.pop(0) if self.logs else ()

    def force_delete(self, *_):
        raise UnavailableError("away")


def test_a_step_survives_a_full_quota_a_busy_api_server_and_an_error_in_its_log():
    cluster, shown = Crowded(NO_QUOTA, UnavailableError("busy"), AlreadyExistsError()), []
    assert PodExecutor(cluster, GROUND, PodTimeouts(poll=0)).run_step(work(), shown.append)
    output, warning = shown[1:]
    assert output == "done"
    assert_message(warning, "away")


def test_a_quota_that_stays_too_small_is_named():
    with raises(ForbiddenError, "QuotaExceeded", "ResourceQuota"):
        PodExecutor(Crowded(NO_QUOTA), GROUND, PodTimeouts(stuck=-1)).run_step(work(), print)


def test_a_step_waits_for_quota_and_node_while_the_one_beside_it_pulls_its_image():
    cluster = Crowded()
    no_room = {"conditions": [{"type": "PodScheduled", "status": "False"}]}
    cluster.statuses = {"one": {"phase": "Pending"}, "two": no_room}
    executor = PodExecutor(cluster, GROUND, PodTimeouts(stuck=0.1, start=30, poll=0.02))
    with ThreadPoolExecutor() as threads:
        one = threads.submit(executor.run_step, work(name="one"), print)
        eventually(lambda: cluster.asked[1:], within=20)
        cluster.refusals = [NO_QUOTA] * 10
        two = threads.submit(executor.run_step, work(name="two"), print)
        eventually(lambda: cluster.asked.count("two") > 10, within=20)
        cluster.statuses.clear()
        assert (one.result(), two.result()) == (True, True)
