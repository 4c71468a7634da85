"""`SparkSession` on a real cluster."""

import errno
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import datetime, timedelta
from functools import partial

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import SourceError
from sluice_components.project.spark import SparkSettings
from sluice_components.spark import worker
from sluice_components.spark.errors import SparkError, SparkUnavailableError
from sluice_components.spark.session import SparkSession
from sluice_components.step_failure import is_permanent
from sqlglot import exp
from support.eventually import eventually
from support.spark import tasks
from support.spark.cluster import shared_cluster
from support.spark.relay import Relay
from support.spark.tasks import PRIVATE

pytestmark = pytest.mark.timeout(900)


def select_all(table: str) -> exp.Select:
    return exp.select("*").from_(exp.table_(table, quoted=True))


def test_both_workers_run_tasks(session, tmp_path):
    executors = set(session.map(partial(tasks.meet, tmp_path, 2), range(2)))
    assert len(executors - {os.getpid()}) == 2


def test_the_first_error_in_item_order_arrives_with_its_code(session):
    results = session.map(tasks.reject_odd, [4, 2, 3, 1])
    assert [next(results), next(results)] == [4, 2]
    with pytest.raises(SourceError, match="row 3 is odd") as raised:
        next(results)
    assert (raised.value.code, raised.value.without_data) == ("UnknownColumn", "a row is odd")


def test_a_task_whose_process_dies_runs_again(session, tmp_path):
    assert list(session.map(tasks.die_once, [tmp_path / "died"])) == ["second attempt"]


def test_names_values_and_types_are_unchanged(session):
    texts = ["${env:HOME}", "it's \\n `x` {0} :name ?", "", None]
    table = pa.table(
        {
            "id": [2**63 - 1, 2, 1, None],
            "a.b `${env:HOME}`": texts,
            "at": [datetime.max, datetime.min, datetime(1582, 10, 10, 1), None],  # noqa: DTZ001, DTZ901
            "number": [float("inf"), 5e-324, 0.1, None],
            "flag": [True, False, None, None],
        }
    )
    session.add_table("odd `table`.x", table)
    text = exp.column(table.column_names[1], quoted=True)
    query = select_all("odd `table`.x").where(text.isin(*texts[:3]).or_(text.is_(exp.null())))
    assert session.read(query.order_by("id DESC")).read_all() == table


def test_an_empty_result_has_its_columns(session, tmp_path):
    table = pa.schema({"id": pa.int64(), "at": pa.timestamp("us")}).empty_table()
    session.add_table("nothing", table)
    (file,) = session.write(select_all("nothing"), str(tmp_path / "out"))
    assert pq.read_table(file) == table


def test_written_files_are_in_row_order_whatever_the_names_of_the_inputs(session, tmp_path):
    files = [str(tmp_path / name) for name in ("_a.parquet", ".b", "c[1]*:.parquet")]
    for start, file in enumerate(files):
        pq.write_table(pa.table({"id": range(start, 600_000, 3)}), file)
    session.add_files("many", files)
    written = session.write(select_all("many").order_by("id"), str(tmp_path / "out"))
    assert len(written) > 1
    assert pa.concat_tables(map(pq.read_table, written)) == pa.table({"id": range(600_000)})


def test_only_the_files_that_workers_cannot_read_are_copied(session, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.csv").write_text("a,b")
    visible, copied = session.share(["rows.csv", f"{PRIVATE}/rows.csv"])
    assert visible == str(tmp_path / "rows.csv")
    assert list(session.map(tasks.read_text, [copied])) == ["a,b"]


def test_a_full_staging_folder_is_named(session, settings):
    def write(_item):
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(SparkError, match="staging folder is full") as raised:
        list(session.map(write, [1]))
    assert settings.staging in str(raised.value)


def test_a_failed_query_is_reported_in_one_line(session, capfd):
    with pytest.raises(SparkError, match=r"^[^\n]*TABLE_OR_VIEW_NOT_FOUND[^\n]*$"):
        session.read(select_all("unknown"))
    assert capfd.readouterr().err == ""


def test_workers_with_other_versions_are_rejected(session, monkeypatch):
    ours = worker.describe_environment() | {"scikit-learn": "0.24"}
    monkeypatch.setattr(worker, "describe_environment", lambda: ours)
    with pytest.raises(SparkError, match=r"has scikit-learn [\d.]+ instead of 0.24") as raised:
        list(session.map(abs, [1]))
    assert raised.value.code == "SparkWorkerEnvironment"


def test_a_staging_folder_that_workers_lack_is_rejected(settings, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SparkError, match=f"{PRIVATE}: the Spark worker .* cannot read") as raised:
        SparkSession(settings.model_copy(update={"staging": PRIVATE}))
    assert raised.value.code == "SparkStagingNotShared"
    assert list(tmp_path.iterdir()) == []


def test_a_cluster_without_free_cores_times_out(session, settings, tmp_path):
    busy = session.map(partial(tasks.meet, tmp_path, 3), range(2))
    with ThreadPoolExecutor() as threads:
        results = threads.submit(list, busy)
        eventually(lambda: len(list(tmp_path.iterdir())) == 2)
        with pytest.raises(SparkUnavailableError, match="ran no task within 1s") as raised:
            SparkSession(settings.model_copy(update={"start_timeout": timedelta(seconds=1)}))
        (tmp_path / "go").touch()
    assert len(results.result()) == 2
    assert not is_permanent(raised.value)


def test_a_server_that_stops_during_a_job_fails_it_without_showing_the_token(
    settings, tmp_path, monkeypatch
):
    monkeypatch.setenv("GATEWAY_KEY", "s3cr3t-value")
    staging, meeting = tmp_path / "staging", tmp_path / "meeting"
    staging.mkdir()
    meeting.mkdir()
    with closing(Relay(shared_cluster().port)) as relay, ThreadPoolExecutor() as threads:
        address = f"sc://127.0.0.1:{relay.port}/;x-api-key=$GATEWAY_KEY"
        with SparkSession(SparkSettings(address=address, staging=str(staging))) as session:
            job = threads.submit(list, session.map(partial(tasks.meet, meeting, 2), [0]))
            eventually(lambda: list(meeting.iterdir()))
            stored = b"".join(path.read_bytes() for path in staging.rglob("*") if path.is_file())
            relay.close()
            (meeting / "go").touch()
            error = job.exception()
    assert isinstance(error, SparkUnavailableError)
    assert str(error).startswith(f"sc://127.0.0.1:{relay.port}: the Spark Connect server is unav")
    assert b"s3cr3t" not in stored + str(error).encode()
    assert not is_permanent(error)
    assert list(staging.iterdir()) == []
