"""The Kubeflow Pipelines behaviour that Sluice relies on, in the double and optionally a real one.

`SLUICE_KFP_HOST=http://127.0.0.1:8888 pytest tests/contracts/kubeflow` also tests that server, and
leaves pipelines and runs behind. The retry test assumes our chart and needs the step image.
"""

import os
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from uuid import uuid4

import pytest
from kfp import Client, compiler, dsl
from sluice_components.image import IMAGE
from sluice_pipelines.errors import KubeflowNotFoundError
from sluice_pipelines.kubeflow.client import Kubeflow
from sluice_pipelines.manifest import compile_pipeline
from support.data.training_projects import tumour_project
from support.eventually import eventually
from support.kubeflow.double import KubeflowDouble, kubeflow_double
from support.kubeflow.retry import Attempt, defaults_of_our_chart

REAL = os.environ.get("SLUICE_KFP_HOST", "")
ACCOUNT = "pipeline-runner"


@pytest.fixture(scope="module", params=["double", *(["real"] if REAL else [])])
def double(request) -> Iterator[KubeflowDouble | None]:
    if request.param == "real":
        yield None
        return
    with kubeflow_double() as double:
        yield double


@pytest.fixture(scope="module")
def kubeflow(double) -> Kubeflow:
    return Kubeflow(double.url if double else REAL)


@pytest.fixture(scope="module")
def text(tmp_path_factory) -> str:
    return compile_pipeline(tumour_project(tmp_path_factory.mktemp("project")))


@pytest.fixture(scope="module")
def name() -> str:
    return f"train-{uuid4().hex[:8]}"


@pytest.fixture(scope="module")
def uploaded(kubeflow, name, text):
    return kubeflow.upload(name, text)


@pytest.mark.slow
def test_uploading_the_same_text_again_gives_the_same_version(
    kubeflow, name, text, uploaded
) -> None:
    assert kubeflow.upload(name, text) == uploaded


def test_a_different_text_is_a_new_version_of_the_same_pipeline(
    kubeflow, name, text, uploaded
) -> None:
    other = kubeflow.upload(name, text.replace("memoryRequest: 1Gi", "memoryRequest: 2Gi"))
    changed = kubeflow.upload(name, text.replace("Trains tumours", "Trains tumours again"))
    assert changed.pipeline == uploaded.pipeline == other.pipeline
    assert changed.version != uploaded.version


def test_a_started_run_is_visible(kubeflow, name, uploaded) -> None:
    run = kubeflow.start(uploaded, {"commit": "abc"}, experiment=name, account=ACCOUNT)
    seen = kubeflow.get_run_status(run)
    assert seen.id == run
    assert seen.state in {"PENDING", "RUNNING"}
    assert run in kubeflow.find_run_url(run)


def test_a_run_is_found_by_its_name(kubeflow, name, uploaded) -> None:
    run = kubeflow.start(uploaded, {}, experiment=name, account=ACCOUNT, name="shop/churn/1")
    assert [one.id for one in kubeflow.list_runs(name) if one.name == "shop/churn/1"] == [run]
    assert kubeflow.list_runs(f"{name}-absent") == ()


def test_a_run_may_be_terminated_twice(kubeflow, name, uploaded) -> None:
    run = kubeflow.start(uploaded, {}, experiment=name, account=ACCOUNT)
    kubeflow.terminate(run)
    kubeflow.terminate(run)
    assert kubeflow.get_run_status(run).state in {"CANCELING", "CANCELED", "FAILED"}


def test_a_missing_run_is_reported(kubeflow) -> None:
    run = str(uuid4())
    with pytest.raises(KubeflowNotFoundError, match=run) as failed:
        kubeflow.get_run_status(run)
    assert failed.value.code == "KubeflowNotFound"


def test_a_schedule_replaces_the_previous_one(kubeflow, name, uploaded) -> None:
    kubeflow.schedule(uploaded, "0 30 4 * * 1", experiment=name, account=ACCOUNT)
    kubeflow.schedule(uploaded, "0 0 5 * * *", experiment=name, account=ACCOUNT)
    (left,) = kubeflow.schedules(name)
    assert (left.cron, left.name, left.enabled) == ("0 0 5 * * *", name, True)
    kubeflow.unschedule(left.id)
    assert kubeflow.schedules(name) == ()


def test_a_schedule_is_kept_while_one_of_its_runs_is_in_progress(
    double, kubeflow, name, uploaded
) -> None:
    made = kubeflow.schedule(uploaded, "*/10 * * * * *", experiment=name, account=ACCOUNT)
    if double:
        run = double.fire(made.id)
    else:
        run = eventually(lambda: started_by(made.id), within=120, every=1)
    assert not kubeflow.unschedule(made.id)
    (left,) = kubeflow.schedules(name)
    assert (left.id, left.enabled) == (made.id, False)
    assert not kubeflow.get_run_status(run).has_ended


def started_by(schedule: str) -> str:
    """Find the run of a real schedule, which starts only at its scheduled time."""
    listed = Client(host=REAL).list_runs(page_size=100, sort_by="created_at desc").runs or ()
    return next((run.run_id for run in listed if run.recurring_run_id == schedule), "")


def test_a_project_that_never_ran_has_no_schedules(kubeflow) -> None:
    assert kubeflow.schedules(f"train-{uuid4().hex[:8]}") == ()


def test_a_deleted_schedule_is_reported(kubeflow) -> None:
    schedule = str(uuid4())
    with pytest.raises(KubeflowNotFoundError, match=schedule) as failed:
        kubeflow.unschedule(schedule)
    assert failed.value.code == "KubeflowNotFound"


def test_a_step_whose_program_fails_is_retried(double, kubeflow, name) -> None:
    held = kubeflow.upload(f"{name}-late", late_text())
    opens = str(int(time.time()) + 90)
    run = kubeflow.start(held, {"opens": opens}, experiment=name, account=ACCOUNT)
    if double:
        double.retries = defaults_of_our_chart()
        assert double.fail(run, "wait-in-vain", Attempt(number=1, exit_code=1, seconds=5))
        double.paint(run, "SUCCEEDED", {"wait-in-vain": "SUCCEEDED"})
    seen = eventually(lambda: ended(kubeflow, run), within=900, every=5)
    assert seen.state == "SUCCEEDED"
    assert seen.workflow


def ended(kubeflow: Kubeflow, run: str):
    """Return the run once it has ended."""
    seen = kubeflow.get_run_status(run)
    return seen if seen.has_ended else None


def late_text() -> str:
    """Compile a one-step pipeline that fails until a given time and may be tried twice."""

    @dsl.component(base_image=IMAGE, install_kfp_package=False)
    def wait_in_vain(opens: str) -> None:
        import time  # noqa: PLC0415 - only the body is shipped

        if time.time() < int(opens):
            raise RuntimeError("not open yet")

    @dsl.pipeline(name="late")
    def late(opens: str) -> None:
        wait_in_vain(opens=opens).set_caching_options(False).set_retry(
            1, backoff_duration="120s", backoff_max_duration="900s"
        )

    with TemporaryDirectory() as folder:
        path = Path(folder) / "late.yaml"
        compiler.Compiler().compile(late, str(path))
        return path.read_text()
