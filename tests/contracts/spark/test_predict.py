"""Batch prediction on Spark gives the result of a batch in one process."""

import json
from contextlib import closing
from dataclasses import replace

import pandas as pd
import pyarrow.parquet as pq
import pytest
from sluice_components.engine import source_files
from sluice_components.engine.source_files import assign_files
from sluice_components.errors import StoreUnavailableError
from sluice_components.ingest.open_source import open_source
from sluice_components.predict import pieces, source, view_features
from sluice_components.project.source import Source
from sluice_ledger.url import open_ledger, sqlite_url
from support.models.batches import run_batch
from support.models.packages import loans
from support.models.view_packages import DEBT_EVENTS, debt_package
from support.spark.tasks import PRIVATE, read_file

pytestmark = pytest.mark.timeout(900)


def test_a_recorded_batch_of_several_files_with_a_view_is_the_same(settings, tmp_path, monkeypatch):
    debt_package(tmp_path / "model")
    (tmp_path / "debts.csv").write_text(DEBT_EVENTS)
    (folder := tmp_path / "in").mkdir()
    others = loans(3000, seed=1).drop(columns="amount")
    others.assign(customer=1, asked_at=pd.Timestamp("2024-01-02")).to_parquet(folder / "0.parquet")
    header = "customer,asked_at,age,region,member\n"
    # only the last file shows that `03/01/2024` is in January
    (folder / "1.csv").write_text(f"{header}1,03/01/2024,20,north,true\nx,,20,south,no\n")
    (folder / "2.csv").write_text(f"{header}7,13/01/2024,30,north,true\n")
    monkeypatch.setattr(source_files, "TASK_BYTES", 1)
    monkeypatch.setattr(pieces, "TASK_ROWS", 1)

    def run(name, **changes):
        with closing(open_ledger(url := sqlite_url(tmp_path / f"{name}.db"))) as ledger:
            model = {"deployment": "loans", "revision": "loans-1"}
            report = run_batch(tmp_path, "in", "out.parquet", ledger=url, model=model, **changes)
            (summary,) = map(json.loads, ledger.read_summaries("loans", "loans-1", 0).bodies)
        counts = report.summary.model_dump(exclude={"start", "end"})
        table = pq.read_table(tmp_path / "out.parquet")
        return table, counts, report.reasons, report.warnings, summary["rows"]

    expected = run("local")
    monkeypatch.delattr(source, "iter_pieces")  # only workers may read the source
    monkeypatch.delattr(view_features, "open_session")  # and DuckDB may not compute the view
    assert run("spark", spark=settings) == expected
    assert (len(expected[0]), expected[-1]) == (3003, 3002)


def test_a_source_that_workers_cannot_read_is_copied_only_if_it_is_local(
    session, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.csv").write_text("a\n1\n")
    visible, hidden = (
        open_source(base, Source(path="rows.csv")).files[0] for base in (tmp_path, PRIVATE)
    )
    ((same, copied),) = assign_files(session, [visible, hidden])
    assert same is visible
    assert copied.name == hidden.name
    assert list(session.map(read_file, [same, copied])) == [b"a\n1\n"] * 2
    with pytest.raises(StoreUnavailableError, match="workers cannot read this file"):
        assign_files(session, [replace(hidden, name="s3://lake/rows.csv")])
