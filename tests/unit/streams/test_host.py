"""The stream process follows its ModelDeployment and reports the state of its workers."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_core.errors import SpecError
from sluice_streams.deployment import STALE_SECONDS, DeploymentWatch, open_source
from sluice_streams.host import Host, build_response
from sluice_streams.settings import Settings, load_settings
from sluice_streams.worker import NOTICE_SECONDS, Context, WorkerStatus
from support.eventually import eventually

FREEZE = """
import ctypes, sys, threading
from sluice_streams import host
from sluice_streams.deployment import DeploymentWatch, open_source
from sluice_streams.settings import Settings

def hold_the_gil(*_):
    ctypes.PyDLL(None).sleep(600)

host.FROZEN_SECONDS = 3.0
settings = Settings(stream_deployment="fraud", stream_home=sys.argv[1])
watch = DeploymentWatch(open_source(settings))
host.Host(settings, watch, lambda _: {"labels": hold_the_gil}).run(threading.Event())
"""


def write_object(home: Path, text: str) -> None:
    file = home / "objects/modeldeployments/default/fraud.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def write_stream(home: Path, labels: str) -> None:
    stream = {"brokers": "kafka://broker.invalid:9092", "labels": labels}
    write_object(home, json.dumps({"spec": {"stream": stream}}))


def test_workers_restart_when_the_stream_changes_and_report_their_errors(tmp_path: Path) -> None:
    def fail(context: Context, _: WorkerStatus) -> None:
        raise SpecError(f"no topic {context.stream.labels}", code="TopicNotFound")

    def list_messages() -> list[str]:
        return [one["message"] for one in host.describe_status()["workers"]]

    settings = Settings(stream_deployment="fraud", stream_home=tmp_path)
    host = Host(settings, DeploymentWatch(open_source(settings)), lambda _: {"labels": fail})
    host.reconcile()
    assert list_messages() == []
    for topic in ("first", "second"):
        write_stream(tmp_path, topic)
        host.reconcile()
        eventually(lambda topic=topic: list_messages() == [f"no topic {topic}"])  # type: ignore[misc]  # a default binds the loop variable

    metrics = build_response(host, "/metrics")[2].decode()
    host.stop_workers()

    assert 'code="TopicNotFound",deployment="fraud",message="no topic second"' in metrics


def test_unreadable_object_keeps_its_last_value_and_becomes_stale(tmp_path: Path) -> None:
    now = [0.0]
    source = open_source(Settings(stream_deployment="fraud", stream_home=tmp_path))
    watch = DeploymentWatch(source, lambda: now[0])
    write_stream(tmp_path, "labels")
    watch.refresh()
    write_object(tmp_path, "{")
    now[0] = STALE_SECONDS + 1

    watch.refresh()

    assert watch.latest.stream is not None
    assert watch.is_stale
    assert watch.problem.startswith("cannot read the ModelDeployment")


def test_an_idle_scorer_reports_that_it_cannot_read_the_object(tmp_path: Path) -> None:
    def idle(context: Context, status: WorkerStatus) -> None:
        status.report_running()
        context.stop.wait()

    def list_states() -> list[tuple[str, str]]:
        return [(one["state"], one["code"]) for one in host.describe_status()["workers"]]

    now, running = [0.0], ("Running", "")
    settings = Settings(stream_deployment="fraud", stream_home=tmp_path)
    watch = DeploymentWatch(open_source(settings), lambda: now[0])
    host = Host(settings, watch, lambda _: {"scorer": idle, "labels": idle})
    write_stream(tmp_path, "labels")
    host.reconcile()
    eventually(lambda: list_states() == [running, running])
    write_object(tmp_path, "{")
    now[0] = STALE_SECONDS + 1
    host.reconcile()
    stale, metrics = list_states(), build_response(host, "/metrics")[2].decode()
    write_stream(tmp_path, "labels")
    host.reconcile()
    recovered = list_states()
    host.stop_workers()

    assert stale == [("Waiting", "DeploymentUnreadable"), running]
    assert 'code="DeploymentUnreadable"' in metrics
    assert recovered == [running, running]


def test_lag_grows_while_a_worker_waits_and_a_notice_expires() -> None:
    now = [100.0]
    status = WorkerStatus("scorer", lambda: now[0])
    status.report_lag(5, oldest_at=90)
    status.report_notice("PartitionsAdded", "more")
    status.report_waiting("BrokerUnavailable", "down")
    now[0] += 5
    assert (status.lag_seconds, status.report.code) == (15, "BrokerUnavailable")
    status.report_running()
    assert status.report.code == "PartitionsAdded"
    now[0] += NOTICE_SECONDS
    assert status.report == ("Running", "", "")


def test_added_partitions_do_not_hide_lost_records() -> None:
    status = WorkerStatus("scorer")
    status.report_running()
    status.report_notice("OffsetsRemoved", "lost")
    status.report_notice("PartitionsAdded", "more")
    assert status.report == ("Running", "OffsetsRemoved", "lost")


def test_settings_ignore_client_variables_and_reject_a_misspelling() -> None:
    given = {"SLUICE_STREAM_DEPLOYMENT": "fraud", "SLUICE_KAFKA_USERNAME": "scorer"}
    assert load_settings(given).stream_deployment == "fraud"
    with pytest.raises(SpecError, match="did you mean SLUICE_STREAM_PORT"):
        load_settings(given | {"SLUICE_STREAM_PROT": "1"})


@pytest.mark.integration
def test_a_frozen_process_logs_where_it_is_blocked_and_exits(tmp_path: Path) -> None:
    write_stream(tmp_path, "labels")
    command = [sys.executable, "-c", FREEZE, tmp_path]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert (done.returncode, "in hold_the_gil" in done.stderr) == (1, True), done.stderr
