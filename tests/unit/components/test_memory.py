"""The memory decides, before a table is read, whether it is processed in parts."""

import resource
from functools import partial
from pathlib import Path

import numpy as np
import pandas as pd
import psutil
import pytest
from sluice_components import memory
from sluice_components.dataset import Dataset
from sluice_components.engine import open_engine
from sluice_components.errors import SourceError
from sluice_components.ingest import memory as estimate
from sluice_components.ingest.stage import ingest
from sluice_components.project.source import Source
from support.data.tables import contract, csv_file
from support.messages import raises

VERSION_1 = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file")


@pytest.mark.parametrize("name", ["in.csv", "in.csv.gz", "in.parquet", "in.jsonl"])
def test_only_a_table_that_does_not_fit_switches_to_parts(tmp_path, monkeypatch, name):
    rows = pd.DataFrame({"age": np.random.default_rng(0).integers(0, 10**6, 2000), "left": "yes"})
    rows.to_csv(tmp_path / "in.csv", index=False)
    rows.to_csv(tmp_path / "in.csv.gz", index=False)
    rows.to_parquet(tmp_path / "in.parquet")
    rows.to_json(tmp_path / "in.jsonl", orient="records", lines=True)
    columns, raw = contract(age="integer", left="boolean").columns, tmp_path / "raw"
    read = partial(ingest, Source(path=name), [], columns, base=tmp_path, raw=raw)
    small = read()
    assert Dataset.open(raw).engine is None

    monkeypatch.setattr(memory, "find_memory_budget", lambda: 500_000)
    monkeypatch.setattr(open_engine, "find_memory_budget", lambda: 2**30)

    assert read() == small
    assert Dataset.open(raw).engine == {}


@pytest.mark.parametrize(("free", "budget"), [(1000, 1000), (610, 1000), (590, 500), (100, 125)])
def test_the_budget_changes_only_if_much_of_the_memory_is_in_use(monkeypatch, free, budget):
    limits = [memory.Memory(1000, 1000), memory.Memory(8000, free)]
    monkeypatch.setattr(memory, "_iter_limits", lambda: limits)

    assert memory.find_memory_budget() == budget


def test_a_table_that_must_stay_in_memory_is_refused_immediately(tmp_path, monkeypatch):
    csv_file(tmp_path, "in.csv", "age,left", *["31,yes"] * 2000)
    columns = contract(age="integer", left="boolean").columns
    monkeypatch.setattr(estimate, "find_free_memory", lambda: 100_000)

    names = ("2,001", " 2", "156 KiB", "97.7 KiB", "`schema`")
    with raises(SourceError, "InsufficientMemory", *names):
        ingest(
            Source(path="in.csv"),
            [],
            columns,
            base=tmp_path,
            raw=tmp_path / "raw",
            may_switch=False,
        )

    assert not (tmp_path / "raw").exists()


def test_without_proc_all_physical_memory_counts_as_free(tmp_path, monkeypatch):
    monkeypatch.setattr(memory, "PROC", tmp_path)
    assert memory.find_free_memory() == psutil.virtual_memory().total


def test_the_process_memory_limit_is_respected():
    soft, hard = resource.getrlimit(resource.RLIMIT_AS)
    pages = int(Path("/proc/self/statm").read_text().split()[0])
    room = 2**30
    resource.setrlimit(resource.RLIMIT_AS, (pages * resource.getpagesize() + room, hard))
    try:
        assert 0 < memory.find_free_memory() <= room
    finally:
        resource.setrlimit(resource.RLIMIT_AS, (soft, hard))


@pytest.mark.parametrize(
    ("groups", "folder", "files"),
    [
        ("0::/pod/app\n", "pod/app", ("memory.max", "memory.current", "inactive_file")),
        ("0::/pod/app\n", ".", ("memory.max", "memory.current", "inactive_file")),
        ("4:memory:/pod/app\n0::/\n", "memory/pod/app", VERSION_1),
        ("4:cpu,memory:/pod/app\n", "memory", VERSION_1),
    ],
)
def test_the_cgroup_memory_limit_is_respected(tmp_path, groups, folder, files):
    limit, used, cached = files
    group = tmp_path / folder
    group.mkdir(parents=True, exist_ok=True)
    (group / limit).write_text("1000\n")
    (group / used).write_text("600\n")
    (group / "memory.stat").write_text(f"anon 500\n{cached} 100\n")

    assert list(memory.iter_group_limits(groups, tmp_path)) == [(1000, 500)]


def test_a_cgroup_without_a_limit_is_ignored(tmp_path):
    for name, text in {"memory.max": "max", "memory.current": "6", "memory.stat": ""}.items():
        (tmp_path / name).write_text(text)

    assert not list(memory.iter_group_limits("0::/\n", tmp_path))
