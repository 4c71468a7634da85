"""Feature views on Spark against the plain Python oracle."""

import pyarrow.parquet as pq
import pytest
from sluice_components.engine import source_files
from sluice_components.ingest.views.events import load_events
from sluice_components.ingest.views.findings import collect_view_warnings
from sluice_components.ingest.views.history import add_rows, read_features
from sluice_components.project.source import Source
from sluice_components.table import batches
from support.features import oracle

pytestmark = pytest.mark.timeout(900)


def test_features_equal_those_of_the_oracle(session, tmp_path, monkeypatch):
    case = oracle.generate(1, events=1500, rows=600, keys=12, start=-2 * oracle.DAY)
    spec = oracle.make_spec()
    events = oracle.to_table(case.events, oracle.EVENT_TYPES)
    for start in (0, 500):
        pq.write_table(events[start : start + 500], tmp_path / f"{start}.parquet")
    # one file has its numbers as text, so the workers must read that column of all files as text
    texts = events[1000:].set_column(4, "amount", events["amount"][1000:].cast("string"))
    pq.write_table(texts, tmp_path / "1000.parquet")
    monkeypatch.setattr(source_files, "TASK_BYTES", 1)
    monkeypatch.delattr(batches, "_iter_file")  # only workers may read the source
    with collect_view_warnings() as warnings:
        table = load_events(session, Source(path="."), spec, tmp_path)
    assert "ties: last" in warnings[0]
    rows = add_rows(session, [spec], oracle.to_table(case.rows, oracle.ROW_TYPES), "at")
    found = oracle.to_records(read_features(session, [spec], rows, [table], "at"))
    assert oracle.find_differences(oracle.compute(spec, *case), found)[:5] == []
