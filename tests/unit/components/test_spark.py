"""The parts of the Spark engine that need no cluster."""

import os
import sys

import pytest
from pydantic import TypeAdapter, ValidationError
from sluice_components.project.spark import Spark, SparkSettings
from sluice_components.spark.errors import SparkError
from sluice_components.spark.session import SparkSession
from sluice_components.spark.staging import create_staging
from sluice_components.spark.worker import build_task

SETTINGS = SparkSettings(address="sc://127.0.0.1:15002")


@pytest.mark.parametrize(
    "address",
    ["sc://spark", "sc://[::1]:15002/", "sc://spark.data:443/;use_ssl=true;token=${SPARK_TOKEN}"],
)
def test_an_address_alone_is_stored_without_defaults(address):
    assert TypeAdapter(Spark).validate_python(address).model_dump() == {"address": address}


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("spark://master:7077", "address of a Spark Connect server"),
        ("sc://spark:99999", "address of a Spark Connect server"),
        ("sc://spark;use_ssl=true", "address of a Spark Connect server"),
        ("sc://spark/;session_id=1", "remove session_id"),
        ("sc://spark/;token=s3cr3t", "contains credentials"),
        ("sc://ann:s3cr3t@spark", "contains credentials"),
        ({"address": "sc://spark", "staging": "s3://bucket/tmp"}, "absolute path"),
        ({"address": "sc://spark", "staging": "tmp"}, "absolute path"),
    ],
)
def test_invalid_settings_are_rejected(value, message):
    with pytest.raises(ValidationError, match=message):
        TypeAdapter(Spark).validate_python(value)


def test_the_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyspark", None)
    with pytest.raises(SparkError, match=r"sluice\[spark\]") as raised:
        SparkSession(SETTINGS)
    assert raised.value.code == "MissingExtra"


def test_a_worker_without_sluice_reports_its_python(monkeypatch, tmp_path):
    task = build_task(tmp_path / "job", {})
    monkeypatch.setitem(sys.modules, "sluice_components.spark", None)
    (row,) = next(task(iter(()))).to_pylist()
    assert row["problem"].startswith(sys.executable)
    assert "cannot import Sluice" in row["problem"]


def test_a_missing_staging_folder_is_not_created(monkeypatch, tmp_path):
    monkeypatch.setenv("SLUICE_SPARK_STAGING", str(tmp_path / "not-mounted"))
    with pytest.raises(SparkError, match="not-mounted: cannot write to the staging folder"):
        create_staging(SETTINGS)


def test_only_abandoned_sessions_are_deleted_from_staging(monkeypatch, tmp_path):
    monkeypatch.setenv("SLUICE_SPARK_STAGING", str(tmp_path))
    running, abandoned, foreign = create_staging(SETTINGS), create_staging(SETTINGS), tmp_path / "x"
    foreign.mkdir()
    for folder in (abandoned, foreign):
        os.utime(folder, (0, 0))
    new = create_staging(SETTINGS)
    assert set(tmp_path.iterdir()) == {running, foreign, new}
    assert new.stat().st_mode & 0o777 == 0o700
