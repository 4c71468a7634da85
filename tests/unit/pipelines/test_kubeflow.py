"""Runs in Kubeflow: how they are followed, and how Kubeflow's errors are reported."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest
from sluice_components.errors import ProjectError
from sluice_pipelines.errors import (
    KubeflowAccessError,
    KubeflowError,
    KubeflowUnavailableError,
    KubeflowVersionError,
    RunFailedError,
)
from sluice_pipelines.kubeflow.client import Kubeflow
from sluice_pipelines.kubeflow.cron import find_next_time, to_kubeflow_cron
from sluice_pipelines.kubeflow.run_status import PollSettings, wait_for_run
from sluice_pipelines.progress import StepState
from support.kube.endpoint import endpoint
from support.kubeflow.double import KubeflowDouble, kubeflow_double
from support.messages import assert_message, raises

TOKEN = "SLUICE_KFP_TOKEN"
DIGEST = r"\b[0-9a-f]{12}\b"
TEXT = "pipelineInfo: {name: train-tumours}\nroot: {}\nschemaVersion: 2.1.0\n"


@pytest.fixture
def double() -> Iterator[KubeflowDouble]:
    with kubeflow_double() as running:
        yield running


@pytest.fixture
def kubeflow(double: KubeflowDouble) -> Kubeflow:
    return Kubeflow(double.url)


def started(kubeflow: Kubeflow) -> str:
    uploaded = kubeflow.upload("train-tumours", TEXT)
    return kubeflow.start(uploaded, {}, experiment="train-tumours", account="pipeline-runner")


class Course:
    """A clock that advances on sleep. Each sleep triggers the next event."""

    def __init__(self, *happenings) -> None:
        self._happenings = list(happenings)
        self.now = 0.0

    def polling(self, **changes: Any) -> PollSettings:
        return PollSettings(clock=lambda: self.now, sleep=self._sleep, **changes)

    def _sleep(self, seconds: float) -> None:
        self.now += seconds
        if self._happenings:
            self._happenings.pop(0)()


def test_a_run_is_followed_step_by_step_to_its_end(double, kubeflow) -> None:
    run, seen = started(kubeflow), []
    middle = {"ingest": "SUCCEEDED", "ingest-driver": "SUCCEEDED", "train": "RUNNING"}
    end = {"ingest": "SKIPPED", "train": "SUCCEEDED"}
    course = Course(
        lambda: double.paint(run, "RUNNING", middle), lambda: double.paint(run, "SUCCEEDED", end)
    )
    view = wait_for_run(kubeflow, run, seen.append, course.polling())
    assert view.is_well
    assert [{s.name: s.state for s in steps} for steps in seen] == [
        {},
        {"ingest": StepState.DONE, "train": StepState.RUNNING},
        {"ingest": StepState.REUSED, "train": StepState.DONE},
    ]
    assert seen[-1][1].seconds > 0


def test_the_parallel_steps_of_a_search_are_listed_before_its_final_step(double, kubeflow) -> None:
    run, seen = started(kubeflow), []
    tasks = ["tune", "run-trials-10", "run-trials-2", "run-trials-2-driver", "run-trials", "split"]
    double.paint(run, "SUCCEEDED", dict.fromkeys(tasks, "SUCCEEDED"))
    wait_for_run(kubeflow, run, seen.append, Course().polling())
    names = [step.name for step in seen[-1]]
    assert names == ["split", "run-trials", "run-trials-2", "run-trials-10", "tune"]


def test_an_own_step_is_listed_without_its_driver_and_attempts(double, kubeflow) -> None:
    run, own = started(kubeflow), ["step-clean", "check-by-driver"]
    tasks = [name + end for name in own for end in ("-driver", "-driver(0)", "", "(0)")]
    double.paint(run, "SUCCEEDED", dict.fromkeys(tasks, "SUCCEEDED"))
    view = wait_for_run(kubeflow, run, lambda _: None, Course().polling())
    assert [step.name for step in view.steps] == own


def test_a_run_that_fails_names_the_step_the_reason_and_the_page(double, kubeflow) -> None:
    run = started(kubeflow)
    double.paint(run, "FAILED", {"train": ("FAILED", "OOMKilled")}, error="1 task failed")
    with pytest.raises(RunFailedError) as error:
        wait_for_run(kubeflow, run, lambda _: None, Course().polling())
    assert error.value.steps == ("train",)
    assert_message(error.value, "train", "OOMKilled", "1 task failed", mask=[run, DIGEST])
    assert f"{double.url}/#/runs/details/{run}" in str(error.value)


def test_a_step_that_fails_without_a_message_is_still_named(double, kubeflow) -> None:
    run = started(kubeflow)
    double.paint(run, "FAILED", {"train": "SUCCEEDED", "register": "FAILED"})
    with raises(RunFailedError, "RunFailed", "register", mask=[run, DIGEST]) as error:
        wait_for_run(kubeflow, run, lambda _: None, Course().polling())
    assert error.value.steps == ("register",)


def test_a_cancelled_run_is_not_a_success(double, kubeflow) -> None:
    run = started(kubeflow)
    double.paint(run, "CANCELED")
    with raises(RunFailedError, "RunFailed", "canceled", mask=[run, DIGEST]):
        wait_for_run(kubeflow, run, lambda _: None, Course().polling())


def test_a_kubeflow_outage_is_tolerated(double, kubeflow) -> None:
    run = started(kubeflow)
    double.refuse = 503

    def recover() -> None:
        double.refuse = 0
        double.paint(run, "SUCCEEDED")

    assert wait_for_run(
        kubeflow, run, lambda _: None, Course(lambda: None, recover).polling()
    ).is_well


def test_a_permanent_outage_is_reported(double, kubeflow) -> None:
    run = started(kubeflow)
    double.refuse = 503
    with raises(KubeflowUnavailableError, "KubeflowServerError", "HTTP 503", mask=[run]):
        wait_for_run(kubeflow, run, lambda _: None, Course().polling(outage_seconds=20))


def test_a_closed_port_reports_how_to_connect() -> None:
    with pytest.raises(KubeflowUnavailableError, match=r"127\.0\.0\.1:1\b") as error:
        Kubeflow("http://127.0.0.1:1")
    assert error.value.code == "KubeflowUnavailable"
    assert "port-forward" in str(error.value)


@pytest.mark.parametrize(
    ("status", "kind", "expected"),
    [
        (401, KubeflowAccessError, ["AuthenticationFailed", TOKEN]),
        (403, KubeflowAccessError, ["Forbidden"]),
        (404, KubeflowVersionError, ["UnsupportedKubeflowVersion", "2.0"]),
        (400, KubeflowError, ["KubeflowRequestRejected", "HTTP 400", "as the test wishes"]),
        (502, KubeflowUnavailableError, ["KubeflowServerError", "HTTP 502"]),
    ],
)
def test_a_rejection_includes_a_remedy(double, kubeflow, status, kind, expected) -> None:
    double.refuse = status
    with raises(kind, *expected):
        kubeflow.upload("train-tumours", TEXT)


def test_a_token_from_the_environment_is_sent(double, monkeypatch) -> None:
    double.token = "let-me-in"
    with raises(KubeflowAccessError, "AuthenticationFailed", TOKEN):
        Kubeflow(double.url)
    monkeypatch.setenv(TOKEN, "let-me-in")
    assert Kubeflow(double.url).schedules("train-tumours") == ()


@pytest.mark.slow
def test_an_active_run_is_found_behind_a_hundred_newer_ones(double, kubeflow) -> None:
    uploaded = kubeflow.upload("train-tumours", TEXT)
    at = {"experiment": "train-tumours", "account": "pipeline-runner"}
    made = kubeflow.schedule(uploaded, "0 30 4 * * 1", **at)
    double.fire(made.id)
    for _ in range(101):
        kubeflow.start(uploaded, {}, **at)
    assert not kubeflow.unschedule(made.id)


@pytest.mark.slow
def test_a_version_is_found_behind_a_hundred_newer_ones(kubeflow) -> None:
    first = kubeflow.upload("train-tumours", TEXT)
    for number in range(101):
        kubeflow.upload("train-tumours", f"{TEXT}# {number}\n")
    assert kubeflow.upload("train-tumours", TEXT) == first


def test_client_output_does_not_mix_with_results(double, kubeflow, capsys) -> None:
    started(kubeflow)
    assert capsys.readouterr().out == ""


def test_the_ui_may_have_another_address(double) -> None:
    kubeflow = Kubeflow(double.url, pages="https://kubeflow.example/pipeline/")
    assert kubeflow.find_run_url("7") == "https://kubeflow.example/pipeline/#/runs/details/7"


@pytest.mark.parametrize(
    ("given", "read"),
    [
        ("30 4 * * 1", "0 30 4 * * 1"),
        ("0 30 4 ? * 2-6", "0 30 4 ? * 2-6"),
        ("*/5 * * * *", "0 */5 * * * *"),
        ("30 4 * * 7", "0 30 4 * * 0"),
        ("30 4 * * 6-7", "0 30 4 * * 0,6"),
        ("15 6-18/4 1,15 jan mon", "0 15 6-18/4 1,15 jan mon"),
    ],
)
def test_times_may_be_written_as_in_crontab(given, read) -> None:
    assert to_kubeflow_cron(given) == read


@pytest.mark.parametrize("given", ["", "daily", "1 2 3", "30 4 * * 1 ; rm", "a b c d e f g"])
def test_an_invalid_schedule_is_rejected(given) -> None:
    with raises(ProjectError, "InvalidCron"):
        to_kubeflow_cron(given)


@pytest.mark.parametrize(
    ("given", "names"),
    [("75 4 * * *", ["75", "minute", "59"]), ("0 4 * * 8", ["8", "weekday"])],
)
def test_a_number_out_of_its_range_is_named(given, names) -> None:
    with raises(ProjectError, "CronValueOutOfRange", *names):
        to_kubeflow_cron(given)


@pytest.mark.parametrize(
    ("given", "moment"),
    [
        ("30 4 * * 1", "2026-12-21 04:30"),
        ("30 4 * * 5", "2026-12-25 04:30"),  # it is 4:30 on a Friday
        ("0 6 31 * *", "2026-12-31 06:00"),
        ("0 6 1 * 0", "2026-12-20 06:00"),  # a day or a weekday, whichever comes first
        ("0 0 29 2 ?", "2028-02-29 00:00"),
        ("*/7 * * * *", "2026-12-18 04:35"),
    ],
)
def test_the_next_time_of_a_schedule_is_computed(given, moment) -> None:
    now = datetime(2026, 12, 18, 4, 30, tzinfo=UTC)
    assert f"{find_next_time(to_kubeflow_cron(given), now):%Y-%m-%d %H:%M}" == moment


def test_a_day_that_never_comes_has_no_next_time() -> None:
    assert find_next_time("0 0 0 31 2 *", datetime(2026, 12, 18, tzinfo=UTC)) is None


@pytest.mark.slow
def test_an_unresponsive_server_times_out(double, monkeypatch) -> None:
    monkeypatch.setattr("sluice_pipelines.kubeflow.client._TIMEOUT", (1, 1))
    kubeflow = Kubeflow(double.url)
    double.silent = 3
    with raises(KubeflowUnavailableError, "KubeflowUnavailable", double.url, mask=[r"port=\d+"]):
        kubeflow.get_run_status("1")


def test_the_start_of_an_outage_is_reported_once(double, kubeflow) -> None:
    run, told = started(kubeflow), []
    double.refuse = 503

    def recover() -> None:
        double.refuse = 0
        double.paint(run, "SUCCEEDED")

    course = Course(lambda: None, lambda: None, recover)
    wait_for_run(kubeflow, run, lambda _: None, course.polling(notify=told.append))
    (words,) = told
    assert_message(words, "HTTP 503", mask=[run])


def test_a_token_can_be_read_from_a_file_and_renewed_there(double, monkeypatch, tmp_path) -> None:
    double.token = "let-me-in"
    (tmp_path / "token").write_text("let-me-in\n")
    monkeypatch.setenv("SLUICE_KFP_TOKEN_FILE", str(tmp_path / "token"))
    kubeflow = Kubeflow(double.url)
    assert kubeflow.schedules("train-tumours") == ()
    double.token = "renewed"
    with raises(KubeflowAccessError, "AuthenticationFailed", "SLUICE_KFP_TOKEN_FILE"):
        kubeflow.schedules("train-tumours")
    (tmp_path / "token").write_text("renewed")
    assert kubeflow.schedules("train-tumours") == ()
    monkeypatch.setenv("SLUICE_KFP_TOKEN_FILE", str(tmp_path / "gone"))
    with raises(KubeflowAccessError, "UnreadableToken", tmp_path / "gone"):
        Kubeflow(double.url)


def test_a_token_without_an_address_is_rejected(monkeypatch) -> None:
    monkeypatch.setenv(TOKEN, "let-me-in")
    monkeypatch.delenv("KF_PIPELINES_ENDPOINT", raising=False)
    with raises(KubeflowAccessError, "MissingKubeflowHost", "`host`"):
        Kubeflow()


def test_no_message_or_ui_link_contains_the_credentials_of_an_address(double) -> None:
    address = double.url.replace("://", "://ann:pass-word@")
    kubeflow = Kubeflow(address)
    assert kubeflow.find_run_url("7") == f"{double.url}/#/runs/details/7"
    double.refuse = 502
    with pytest.raises(KubeflowUnavailableError) as error:
        kubeflow.get_run_status("7")
    assert "pass-word" not in str(error.value)


@pytest.fixture
def kubeconfig(tmp_path, monkeypatch):
    """The path where a kubeconfig is looked up outside a cluster."""
    for name in ("KUBERNETES_SERVICE_HOST", "KF_PIPELINES_ENDPOINT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    return tmp_path / "config"


def test_without_a_host_kubeflow_is_called_as_the_user_of_the_kubeconfig(kubeconfig):
    with endpoint() as server:
        server.body = b'{"pipeline_id": "p", "pipeline_version_id": "v"}'
        document = {
            "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": server.url}}],
            "users": [{"name": "u", "user": {"token": "t", "as": "jo"}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        }
        kubeconfig.write_text(json.dumps(document))
        Kubeflow(namespace="ml").upload("churn", "pipelineInfo: {name: churn}")
    assert b"pipelineInfo" in server.asked[-1].body
    for one in server.asked:
        assert one.path.startswith("/api/v1/namespaces/ml/services/ml-pipeline:http/proxy/apis/")
        assert (one.headers["Authorization"], one.headers["Impersonate-User"]) == ("Bearer t", "jo")


def test_without_a_host_and_a_kubeconfig_both_options_are_named(kubeconfig):
    with raises(KubeflowAccessError, "MissingCredentials", kubeconfig, "--host"):
        Kubeflow()
