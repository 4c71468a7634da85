"""A real model server under load, with a model that misbehaves only when served."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from sluice_components.errors import ModelServerError
from sluice_components.project.checks import ServingTest
from sluice_components.serving_test.cases import build_cases
from sluice_components.serving_test.load import Response, send_load
from sluice_components.serving_test.server import serve_package
from sluice_components.serving_test.stage import ServingDemands, build_report, serving_test_plain
from sluice_package.package import ModelPackage
from sluice_pipelines.child_processes import find_descendants
from support.data.training_rows import trips
from support.eventually import eventually
from support.messages import assert_message, raises
from support.models.package_making import trip_package, trip_project

pytestmark = pytest.mark.integration

RAISES, DIFFERS, IS_SLOW, HANGS = 1, 2, 3, 4
"""Hours that no training row has."""
SOURCE = f"""
import sys, threading, time
ONE_AT_A_TIME = threading.Lock()

def add(frame):
    hour = frame["hour"].iloc[0] if "sluice_serving.launcher" in sys.modules else 0
    assert hour != {RAISES}
    with ONE_AT_A_TIME:
        time.sleep({{{IS_SLOW}: 0.1, {HANGS}: 1.5}}.get(hour, 0))
    return frame.assign(later=frame["hour"] + (10 if hour == {DIFFERS} else 0))
"""
LOAD = {"requests_per_second": 20, "duration": "1s", "timeout": "2m"}


def make_package(folder, **changes):
    trip_package(folder, trip_project(**changes))
    return ModelPackage.open(folder / "package")


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    function = {"name": "moody.add", "source": SOURCE}
    features = {"numeric": ["distance", "hour"], "categorical": ["carrier"], "function": function}
    return make_package(tmp_path_factory.mktemp("moody"), features=features)


@pytest.fixture(scope="module")
def measure(package):
    def run(rows, *rules, **load):
        demands = ServingDemands(serving_test=LOAD | load, acceptance=rules)
        cases = build_cases(package, rows, demands.serving_test)
        responses = send_load(server.url, [case.body for case in cases], demands.serving_test)
        return build_report(package, cases, responses, demands, server.engine)

    with serve_package(package) as server:
        yield run


def test_rows_with_missing_values_match_training_even_with_a_short_holdout(measure):
    rows = trips(30)
    assert rows["distance"].isna().any()
    report = measure(rows, rows_per_request=50)
    assert report.refusals == ()
    assert_message(report.title, "original", 20, 50)


def test_errors_and_wrong_predictions_are_counted_separately_and_refused_by_default(measure):
    (refusal,) = measure(trips(4).assign(hour=[RAISES, DIFFERS, DIFFERS, 12])).refusals
    assert_message(refusal, "request_error_rate <= 0", "0.25", 5, "HTTP 500", 10)


def test_a_configured_error_rate_is_allowed(measure):
    rule = {"metric": "request_error_rate", "maximum": 0.5}
    report = measure(trips(2).assign(hour=[RAISES, 12]), rule)
    assert (report.metrics["request_error_rate"], report.refusals) == (0.5, ())


def test_queueing_time_at_an_overloaded_server_counts_as_latency(measure):
    report = measure(trips(1).assign(hour=IS_SLOW), {"metric": "latency_p95_ms", "maximum": 500})
    assert report.metrics["latency_p95_ms"] > 900  # 19 responses of 100 ms, all due within a second
    (rule,) = (one for one in report.acceptance if one.rule == "latency_p95_ms <= 500")
    assert rule.reason in report.refusals[0]
    assert_message(rule.reason, 500, mask=[r"\b(?!500\b)\d[\d,.]{2,}"])


def test_a_timed_out_request_is_an_error_with_the_timeout_as_its_latency(measure):
    report = measure(trips(1).assign(hour=HANGS), requests_per_second=1, timeout="1s")
    assert_message(report.refusals[0], "1 s")
    assert report.metrics["latency_p50_ms"] == 1000


def test_the_server_message_is_not_quoted_if_a_column_is_personal(package, tmp_path):
    columns = [
        one.model_dump() | {"personal": one.name == "hour"} for one in trip_project().columns
    ]
    answer = Response(seconds=0.1, status=422, body=b"hour: row 0: 77")
    cases = build_cases(package, trips(1), ServingTest())
    plain, hidden = (
        build_report(one, cases, [answer], ServingDemands(), "onnx").refusals[0]
        for one in (package, make_package(tmp_path, schema=columns))
    )
    assert "77" not in hidden
    assert_message(plain, "HTTP 422", "hour: row 0: 77")
    assert_message(hidden, "HTTP 422")


def test_a_load_failure_is_reported_with_its_reason_and_leaves_no_process(package, tmp_path):
    before = find_descendants(os.getpid())
    with (
        raises(ModelServerError, "ModelLoadFailed", "manifest.json"),
        serve_package(replace(package, folder=tmp_path)),
    ):
        pass
    assert find_descendants(os.getpid()) <= before


@pytest.mark.parametrize(
    ("python", "code", "name"),
    [
        ("/no/python", "ServingRuntimeNotInstalled", "/no/python"),
        (sys._base_executable, "ModelServerStartFailed", "'sluice_serving'"),
    ],
    ids=["absent", "without-runtime"],
)
def test_a_missing_runtime_is_reported(package, monkeypatch, python, code, name):
    monkeypatch.setenv("SLUICE_SERVING_PYTHON", python)
    with raises(ModelServerError, code, name, mask=[r"\S*/python[\d.]*"]), serve_package(package):
        pass


def is_running(process):
    try:
        return bool(Path(f"/proc/{process}/cmdline").read_bytes())
    except OSError:
        return False


def test_the_server_exits_when_its_step_is_killed(package, tmp_path):
    step = (
        "import sys\nfrom sluice_components.serving_test.server import *\n"
        "with serve_package(ModelPackage.open(sys.argv[1])): input()"
    )
    command, variables = [sys.executable, "-c", step, package.folder], {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=os.environ | variables, stdin=subprocess.PIPE) as process:
        eventually(lambda: [*tmp_path.glob("*/server.log")], within=120)
        servers = eventually(lambda: find_descendants(process.pid))
        process.kill()
    eventually(lambda: not any(map(is_running, servers)))


def test_a_model_that_evaluation_refused_is_not_started(tmp_path):
    package = make_package(tmp_path, acceptance=[{"metric": "accuracy", "minimum": 1}])
    assert serving_test_plain(str(package.folder), "", {}, str(tmp_path / "report")) == {}
    assert json.loads((tmp_path / "report").read_text()) is None
