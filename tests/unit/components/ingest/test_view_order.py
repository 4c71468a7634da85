"""Ties and versions in views, and the warnings about ties and keys."""

from contextlib import closing

import pytest
import yaml
from sluice_components.draft.infer import infer_project
from sluice_components.ingest.views.events import load_events
from sluice_components.ingest.views.history import add_rows, read_features
from sluice_components.materialize.stage import fill_views
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_components.project.view_checks import check_views
from sluice_components.project.views import View
from sluice_features.online import ViewStatus, open_store
from sluice_features.online.stream import Batch, StreamCopy, select_events
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_package.schema import Column, ColumnType
from support.features import oracle
from support.features.online import fill_from_events, read_rows
from support.features.ordered import write_ordered

AT = oracle.START + 3 * oracle.DAY


@pytest.fixture
def store(tmp_path_factory):
    with open_store(f"sqlite:///{tmp_path_factory.mktemp('store')}/features.db") as opened:
        yield opened


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        {"known_at": None, "id": "payment_id", "aggregates": ()},
        {"sequence": "step", "aggregates": ()},
        {"until": "ended_at"},
        {"until": "ended_at", "sequence": "step", "inclusive": True, "tile": oracle.HOUR},
    ],
)
def test_training_fills_and_streams_agree_with_the_oracle(tmp_path, store, changes):
    spec, case = write_ordered(tmp_path, 2, **changes)
    with closing(DuckDbSession()) as session:
        table = load_events(
            session, Source(path="."), spec.model_copy(update={"until": None}), tmp_path
        )
        rows = add_rows(session, [spec], oracle.to_table(case.rows, oracle.ROW_TYPES), "at")
        found = oracle.to_records(read_features(session, [spec], rows, [table], "at"))
        events = select_events(session, spec, oracle.to_table(case.events, spec.types))
    assert oracle.find_differences(oracle.compute(spec, *case), found) == []

    def compare(at):
        rows = [{"customer": key, "at": at} for key in range(6)]
        return oracle.find_differences(
            oracle.compute(spec, case.events, rows), read_rows(store, spec, rows)
        )

    fill_from_events(store, spec, case.events, AT)
    assert compare(AT) == []
    copy = StreamCopy.begin(
        store.backend, request := ViewStatus(spec=spec, as_of=AT, started_at=AT)
    )
    copy.apply(Batch(events=events, offsets={0: 1}, now=AT))
    copy.publish()
    for at in range(AT, AT + 2 * oracle.DAY, oracle.HOUR):
        StreamCopy.open(store.backend, request).apply(Batch(offsets={0: 1}, now=at))
        assert compare(at) == []


def fill_balances(folder, store, key, **keys):
    rows = (f"{n},{key},2024-01-01,{value}\n" for n, value in ((9, 900), (11, 400), (10, -50)))
    (folder / "a.csv").write_text("n,country,at,value\n1,NL,2024-01-01,1\n" + "".join(rows))
    usual = {"name": "balances", "key": ["country"], "time": "at", "latest": ["value"]}
    view = View.model_validate(usual | {"source": {"path": "a.csv"}} | keys)
    spec = view.build_spec({"country": ColumnType.STRING, "value": ColumnType.INTEGER})
    (result,) = fill_views(store, [OnlineView(spec=spec, source=view.source, base=str(folder))])
    return read_rows(store, spec, [{"country": key, "at": 0}])[0]["value"], result.warnings


@pytest.mark.parametrize(("keys", "value"), [({"ties": "last"}, -50), ({"sequence": "n"}, 400)])
def test_stated_order_breaks_a_tie(tmp_path, store, keys, value):
    assert fill_balances(tmp_path, store, "DE", **keys) == (value, ())


def test_view_without_an_order_keeps_the_greatest_value_and_warns(tmp_path, store):
    value, (warning,) = fill_balances(tmp_path, store, "DE")
    assert (value, "(1 tie)" in warning) == (900, True)


def test_key_that_reads_as_missing_is_reported_with_a_remedy_that_works(tmp_path, store):
    _, (warning,) = fill_balances(tmp_path, store, "NA")
    assert "3 rows whose key 'country' is 'NA'" in warning
    source = {"path": "a.csv", "missing": []}
    assert fill_balances(tmp_path, store, "NA", source=source, ties="last") == (-50, ())


def test_stored_definition_has_no_new_fields_unless_it_uses_them():
    assert oracle.make_spec().model_dump().keys().isdisjoint({"sequence", "position", "until"})


@pytest.mark.slow
def test_draft_orders_an_export_with_the_newest_row_first_by_its_id(tmp_path):
    orders = (f"c{n % 9},2024-01-{2 + n // 8:02},{n * 37 % 101}.5\n" for n in range(200))
    (tmp_path / "orders.csv").write_text("customer,at,y\n" + "".join(orders))
    events = (f"{n},c{n % 9},2024-01-{1 + n // 30:02},{n * 53 % 97}.5\n" for n in range(800, 0, -1))
    (tmp_path / "payments.csv").write_text("payment_id,customer,paid_at,amount\n" + "".join(events))
    others = [Source(path="payments.csv")]
    draft = infer_project("shop", Source(path="orders.csv"), tmp_path, "y", others=others)
    (view,) = yaml.safe_load(draft.text)["views"]
    assert (view["sequence"], view["ties"]) == ("payment_id", "last")


@pytest.mark.parametrize(
    ("keys", "code"),
    [
        ({}, "MissingTimeColumn"),
        ({"time": "created_at", "known_at": "created_at"}, "ConflictingFields"),
    ],
)
def test_view_that_would_see_later_versions_is_refused(keys, code):
    source = {"path": "kafka://broker.invalid/users", "changes": "upsert"}
    view = View.model_validate(
        {"name": "a", "source": source, "key": ["id"], "latest": ["n"]} | keys
    )
    columns = tuple(Column(name=name, type="integer") for name in ("id", "n"))
    assert [one.code for one in check_views(columns, (view,), "at")] == [code]
