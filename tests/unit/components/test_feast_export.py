"""An as-of join with the exported table gives the values of the view."""

import ast
from dataclasses import replace

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import ExportError, SourceError
from sluice_components.feast_export import export_views
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import Latest
from support.features import oracle

TIME = "event_timestamp"
CASE = oracle.generate(5, events=150, rows=300)


@pytest.fixture
def view(tmp_path):
    pq.write_table(oracle.to_table(CASE.events, oracle.EVENT_TYPES), tmp_path / "payments.parquet")
    source = Source(path="payments.parquet")
    return OnlineView(spec=oracle.make_spec(), source=source, base=str(tmp_path))


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{}, {"inclusive": True, "tile": oracle.HOUR}])
def test_the_newest_row_at_any_time_has_the_values_of_the_view(tmp_path, view, changes):
    spec = oracle.make_spec(**changes)
    (file,) = export_views([replace(view, spec=spec)], tmp_path / "feast").values()
    changes = oracle.to_records(pq.read_table(file))
    keys = {change["customer"] for change in changes}
    rows = [row for row in CASE.rows if row["customer"] in keys and row["at"] is not None]
    rows += [{"customer": one["customer"], "at": one[TIME] - 1} for one in changes if one[TIME] > 0]
    found = [
        [one for one in changes if one["customer"] == row["customer"] and one[TIME] <= row["at"]][
            -1
        ]
        for row in rows
    ]
    assert len(rows) > 300
    assert oracle.find_differences(oracle.compute(spec, CASE.events, rows), found) == []


def test_a_lookup_table_has_one_row_per_key_and_names_stay_text(tmp_path, view):
    name = 'plan"); raise SystemExit("\n'
    pq.write_table(pa.table({"customer_id": [1, 2], "plan": ["a", None]}), tmp_path / "p.parquet")
    spec = oracle.make_spec(
        name="my-plans",
        types={"customer_id": "integer", "plan": "string"},
        latest=[Latest(name=name, column="plan")],
        **dict.fromkeys(("time", "known_at", "id", "max_age")),
        **dict.fromkeys(("where", "aggregates"), ()),
    )
    (file,) = export_views(
        [replace(view, spec=spec, source=Source(path="p.parquet"))], tmp_path
    ).values()
    epoch = pd.Timestamp(0, tz="UTC")
    assert pq.read_table(file).to_pydict() == {
        "customer": [1, 2],
        TIME: [epoch, epoch],
        name: ["a", None],
    }
    nodes = ast.walk(ast.parse((tmp_path / "sluice_views.py").read_text()))
    assert {name, "my_plans"} <= {one.value for one in nodes if isinstance(one, ast.Constant)}


@pytest.mark.slow
def test_a_failed_export_keeps_the_earlier_one_and_the_settings(tmp_path, view):
    folder = tmp_path / "feast"
    export_views([view], folder)
    (folder / "feature_store.yaml").write_text("project: ours\n")
    export_views([view], folder)
    before = {file: file.read_bytes() for file in folder.rglob("*.*")}
    lost = replace(view, spec=oracle.make_spec(name="lost"), source=Source(path="lost.csv"))
    with pytest.raises(SourceError, match=r"lost\.csv"):
        export_views([replace(view, spec=oracle.make_spec(max_age=1)), lost], folder)
    assert {file: file.read_bytes() for file in folder.rglob("*.*")} == before
    assert before[folder / "feature_store.yaml"] == b"project: ours\n"


@pytest.mark.parametrize("name", ["sluice_views.py", "data/spending.parquet"])
def test_other_files_are_not_overwritten(tmp_path, view, name):
    (tmp_path / "data").mkdir()
    (tmp_path / name).write_text("ours")
    with pytest.raises(ExportError, match=name):
        export_views([view], tmp_path)
    assert (tmp_path / name).read_text() == "ours"


def test_names_that_feast_would_confuse_are_refused(tmp_path, view):
    views = [replace(view, spec=oracle.make_spec(name=name)) for name in ("a-b", "A_b")]
    with pytest.raises(ExportError, match="'a_b'"):
        export_views(views, tmp_path)
