"""Batch prediction on Spark gives the result of a batch in one process."""

import json
from contextlib import closing

import pyarrow.parquet as pq
from sluice_components.engine import source_files
from sluice_components.engine.source_files import assign_files
from sluice_components.ingest.open_source import open_source
from sluice_components.predict import pieces, source, view_features
from sluice_components.project.source import Source
from sluice_ledger.url import open_ledger, sqlite_url
from support.models.batches import HEADER, run_batch
from support.models.packages import loans
from support.models.view_packages import DEBT_EVENTS, debt_package
from support.spark.tasks import PRIVATE, read_file


def test_a_recorded_batch_of_several_files_is_the_same(settings, tmp_path, monkeypatch):
    (folder := tmp_path / "in").mkdir()
    loans(3000, seed=1).to_parquet(folder / "0.parquet")
    # only the last file shows that `1,250` has a decimal comma
    (folder / "1.csv").write_text(f'{HEADER}007,"1,250",20,north,true\n008,5,old,south,no\n')
    (folder / "2.csv").write_text(f'{HEADER}009,"0,5",30,north,true\n')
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
    assert run("spark", spark=settings) == expected
    assert (len(expected[0]), expected[-1]) == (3003, 3002)


def test_the_views_of_a_model_give_the_same_predictions(settings, tmp_path, monkeypatch):
    debt_package(tmp_path / "model")
    (tmp_path / "debts.csv").write_text(DEBT_EVENTS)
    keys = ("1,2024-01-03T01:00", "1,2024-01-01T01:00", "7,2024-01-03", "x,2024-01-03")
    rows = "".join(f"{key},40,north,true\n" for key in keys)
    (tmp_path / "in.csv").write_text(f"customer,asked_at,age,region,member\n{rows}")
    run_batch(tmp_path, "in.csv", "local.parquet")
    monkeypatch.delattr(view_features, "open_session")  # DuckDB must not compute the features
    run_batch(tmp_path, "in.csv", "spark.parquet", spark=settings)
    found = pq.read_table(tmp_path / "spark.parquet")
    assert found == pq.read_table(tmp_path / "local.parquet")
    assert len(found["confidence"].unique()) > 2


def test_workers_read_a_local_source_in_place_or_from_a_copy(session, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rows.csv").write_text("a\n1\n")
    visible, hidden = (
        open_source(base, Source(path="rows.csv")).files[0] for base in (tmp_path, PRIVATE)
    )
    ((same, copied),) = assign_files(session, [visible, hidden])
    assert same is visible
    assert copied.name == hidden.name
    assert list(session.map(read_file, [same, copied])) == [b"a\n1\n"] * 2
