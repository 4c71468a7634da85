import tempfile
from contextlib import closing
from datetime import UTC, datetime

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.errors import ContractError, DataError, JoinError, SourceError
from sluice_components.ingest.stage import build_table, ingest
from sluice_components.ingest.views.events import load_events
from sluice_components.project.config import Join
from sluice_components.project.engine import EngineSettings
from sluice_components.project.source import Source
from sluice_components.project.views import View, ViewJoin
from sluice_components.table.batches import BATCH_ROWS
from sluice_features.errors import FeatureError
from sluice_features.sql.duckdb_session import DuckDbSession
from sqlglot import exp, parse_one
from support.data.tables import contract, csv_file
from support.file_size_limit import limit_file_size
from support.messages import raises

ORDERS = Source(path="orders.csv")
SPENDING = {
    "name": "spending",
    "source": {"path": "payments.csv"},
    "key": {"customer": "customer_id"},
    "time": "paid_at",
    "aggregates": [{"name": "spent", "sum": "amount", "over": "7d"}],
}
HEADER = "customer_id,paid_at,amount"


@pytest.fixture
def folder(tmp_path):
    rows = ("7,2024-03-02 12:00", "8,2024-03-02 12:00", ",2024-03-02 12:00", "7,2024-03-20 00:00")
    csv_file(tmp_path, "orders.csv", "customer,ordered_at", *rows)
    return tmp_path


def arguments(customer="integer", **changes):
    view = View.model_validate(SPENDING | changes)
    features = dict.fromkeys(view.names, "float")
    columns = contract(customer=customer, ordered_at="timestamp", **features).columns
    return columns, ViewJoin(views=(view,), time="ordered_at")


def spent(folder, *payments, **changes):
    if payments:
        csv_file(folder, "payments.csv", *payments)
    columns, views = arguments(**changes)
    frame = build_table(ORDERS, (), columns, base=folder, views=views)
    return frame[views.views[0].names[0]].fillna(-1).tolist()


def test_each_row_gets_the_features_of_its_own_time_in_the_order_of_the_source(folder):
    payments = (
        "7,2024-03-01,1",
        "7,2024-03-02 12:00,2",
        "7,2024-03-19,4",
        ",2024-03-01,8",
        "7,,16",
    )

    assert spent(folder, HEADER, *payments) == [1, 0, 0, 4]


SAME_DAY = (HEADER, "7,2024-03-01,1", "7,2024-03-02,2", "7,2024-03-02 23:00,4")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"source": {"path": "payments.csv", "timezone": "Asia/Kolkata"}},
        {"known_at": "paid_at", "aggregates": [], "latest": ["amount"]},
    ],
    ids=["utc", "local", "latest"],
)
def test_a_view_on_dates_is_refused_without_a_delay(folder, changes):
    with raises(JoinError, "ViewSeesSameDay", "'spending'", "'paid_at'", "`delay: 1d`"):
        spent(folder, *SAME_DAY, **changes)


@pytest.mark.parametrize(("delay", "expected"), [("1d", 1), ("0s", 3)])
def test_a_stated_delay_decides_whether_a_row_sees_its_own_day(folder, delay, expected):
    assert spent(folder, *SAME_DAY, delay=delay)[0] == expected


def test_a_view_on_dates_of_months_needs_the_delay_of_a_month(folder):
    months = (HEADER, *(f"7,2024-{month:02}-01,{month}" for month in range(1, 7)))

    with raises(JoinError, "ViewSeesSameDay", "`delay: 31d`"):
        spent(folder, *months)
    assert spent(folder, delay="31d", aggregates=[], latest=["amount"])[0] == 1


def test_dates_need_no_delay_for_rows_that_have_only_dates(folder):
    csv_file(folder, "orders.csv", "customer,ordered_at", "7,2024-03-02")

    assert spent(folder, *SAME_DAY) == [1]


def test_the_date_of_an_entity_needs_no_delay(folder):
    assert spent(folder, HEADER, "7,2024-03-02,2", aggregates=[], latest=["amount"])[0] == 2


def test_an_integer_key_matches_however_the_number_is_written(folder):
    payments = ("7,2024-03-01,1", "7.0,2024-03-01,2", "007,2024-03-01,4")

    assert spent(folder, HEADER, *payments) == [7, 0, 0, 0]


@pytest.mark.parametrize("key", [7, 7.0, "7"])
@pytest.mark.parametrize("customer", ["integer", "string"])
def test_a_typed_key_is_converted_to_the_type_in_the_schema(folder, key, customer):
    events = {"customer_id": [key], "paid_at": [datetime(2024, 3, 1, tzinfo=UTC)], "amount": [3]}
    pq.write_table(pa.table(events), folder / "p.parquet")

    assert spent(folder, customer=customer, source={"path": "p.parquet"}) == [3, 0, 0, 0]


def test_text_keys_that_never_match_are_compared_in_the_error(folder):
    with raises(JoinError, "ViewMatchesNothing", "spending", "payments.csv", "'007'", "'7'"):
        spent(folder, HEADER, "007,2024-03-01,1", customer="string")


@pytest.mark.parametrize("day", ["2025-01-01", "2023-01-01"])
def test_events_of_another_period_are_compared_in_the_error(folder, day):
    with raises(JoinError, "ViewMatchesNothing", "payments.csv", day, "2024-03-20"):
        spent(folder, HEADER, f"7,{day},1")


@pytest.mark.parametrize(
    ("payment", "names"),
    [
        ("C7,2024-03-01,1", ("'customer_id'", "'C7'", "'customer'")),
        ("7.5,2024-03-01,1", ("'customer_id'", "'7.5'")),
        ("7,2024-03-01,free", ("'amount'", "'free'", "missing")),
        ("7,2024-03-01,true", ("'amount'", "types")),
        ("7,03/01/2024,1", ("'paid_at'", "day-first")),
    ],
)
def test_an_unreadable_cell_is_an_error_instead_of_a_wrong_feature(folder, payment, names):
    with raises(ContractError, "UnreadableEvent", "spending", "payments.csv", *names):
        spent(folder, HEADER, "7,2024-03-01,1", payment)


def test_an_infinite_float_can_be_listed_as_missing(folder):
    events = {"customer_id": [7, 7], "paid_at": ["2024-03-01"] * 2, "amount": [3, float("inf")]}
    pq.write_table(pa.table(events), folder / "p.parquet")

    assert spent(folder, source={"path": "p.parquet", "missing": ["inf"]}) == [3, 0, 0, 0]


@pytest.mark.parametrize(
    ("payment", "name"), [("7,,1", "paid_at"), (",2024-03-01,1", "customer_id")]
)
def test_events_that_would_all_be_ignored_are_not_loaded(folder, payment, name):
    csv_file(folder, "payments.csv", HEADER, payment)
    columns, views = arguments()

    with (
        raises(JoinError, "ViewMatchesNothing", "payments.csv", f"{name!r} is empty"),
        closing(DuckDbSession()) as session,
    ):
        load_events(session, views.views[0].source, views.build_specs(columns)[0], folder)


def test_the_remedies_for_unreadable_cells_work(folder):
    payments = (HEADER, "7,2024-03-01,true", "7,2024-03-01,free", "7,2024-03-01,no")
    source = {"path": "payments.csv", "missing": ["free"]}

    assert spent(folder, *payments, source=source, types={"amount": "boolean"}) == [1, 0, 0, 0]


def test_a_format_is_inferred_from_the_whole_column_although_it_arrives_in_parts(folder):
    (folder / "parts").mkdir()
    csv_file(folder / "parts", "a.csv", HEADER, '7,01/03/2024,"1,250"')
    csv_file(folder / "parts", "b.csv", HEADER, '7,19/03/2024,"0,5"')

    assert spent(folder, source={"path": "parts"}) == [1.25, 0, 0, 0.5]


def test_times_with_different_offsets_are_compared_in_utc(folder):
    payments = (
        "7,2024-03-02T12:30:00+01:00,1",
        "7,2024-03-02 11:30-0100,2",
        "7,2024-03-02T11:00Z,4",
    )

    assert spent(folder, HEADER, *payments) == [5, 0, 0, 0]


def test_times_with_and_without_a_zone_are_rejected(folder):
    with raises(ContractError, "MixedTimeZones", "payments.csv", "'paid_at'"):
        spent(folder, HEADER, "7,2024-03-01 10:00+02:00,1", "7,2024-03-01 10:00,1")


def test_partitions_with_and_without_a_zone_are_rejected(folder):
    (folder / "parts").mkdir()
    for name, zone in (("a", UTC), ("b", None)):
        events = {"customer_id": [7], "paid_at": [datetime(2024, 3, 1, tzinfo=zone)], "amount": [3]}
        pq.write_table(pa.table(events), folder / f"parts/{name}.parquet")

    with raises(ContractError, "MixedTimeZones", "parts", "'paid_at'"):
        spent(folder, source={"path": "parts"})


LOOKUP = {"time": None, "aggregates": (), "latest": ["amount"]}


def test_a_lookup_table_ignores_rows_without_a_key(folder):
    assert spent(folder, HEADER, "7,,1", ",,2", ",,3", **LOOKUP) == [1, -1, -1, 1]


def test_a_duplicate_key_in_a_lookup_table_is_rejected(folder):
    with raises(JoinError, "DuplicateJoinKey", "spending", "payments.csv", "customer_id=7", "time"):
        spent(folder, HEADER, "7,,1", "8,,2", "007,,3", **LOOKUP)


@pytest.mark.parametrize(
    "payments",
    [("4711,,1", "4711,,2"), ("4711x,,1",), ("4711,,1",)],
    ids=["twice", "text", "other"],
)
def test_errors_do_not_show_personal_keys(folder, payments):
    csv_file(folder, "payments.csv", HEADER, *payments)
    columns, views = arguments({"type": "integer", "personal": True}, **LOOKUP)

    with pytest.raises(DataError, match="view 'spending'") as error:
        ingest(ORDERS, (), columns, base=folder, raw=folder / "raw", views=views)

    assert "4711" not in str(error.value)


def test_a_missing_column_of_the_view_is_named_with_its_file(folder):
    with raises(SourceError, "UnknownColumn", "payments.csv", "'paid_at'", "'paid_on'"):
        spent(folder, "customer_id,paid_on,amount", "7,2024-03-01,1")


def test_a_feature_may_not_hide_a_column_of_the_main_table(folder):
    csv_file(folder, "orders.csv", "customer,ordered_at,spent", "7,2024-03-02,1")

    with raises(JoinError, "JoinColumnConflict", "spending", "'spent'", "orders.csv"):
        spent(folder, HEADER, "7,2024-03-01,1")


def test_a_view_can_use_a_key_that_a_join_with_other_names_added(folder):
    csv_file(folder, "customers.csv", "id,household", "7,1", "8,1")
    csv_file(folder, "payments.csv", HEADER, "1,2024-03-01,5")
    join = Join(source=Source(path="customers.csv"), on={"customer": "id"}, columns=("household",))
    columns, views = arguments(key={"household": "customer_id"})
    columns = (*columns, *contract(household="integer").columns)

    frame = build_table(ORDERS, [join], columns, base=folder, views=views)

    assert frame["spent"].tolist() == [5, 5, 0, 0]


def test_a_join_with_other_names_reports_a_duplicate_under_the_name_in_its_table(folder):
    csv_file(folder, "customers.csv", "id,town", "7,Ulm", "7.0,Bonn")
    join = Join(source=Source(path="customers.csv"), on={"customer": "id"}, columns=("town",))

    with raises(JoinError, "DuplicateJoinKey", "customers.csv", "id=7"):
        build_table(
            ORDERS, [join], contract(customer="integer", town="string").columns, base=folder
        )


@pytest.mark.parametrize("engine", [None, EngineSettings()], ids=["memory", "duckdb"])
def test_a_join_reports_keys_of_another_type_under_the_name_in_its_table(folder, engine):
    csv_file(folder, "customers.csv", "id,town", "C7,Ulm")
    join = Join(source=Source(path="customers.csv"), on={"customer": "id"}, columns=("town",))
    columns = contract(customer="integer", town="string").columns

    with pytest.raises(ContractError, match=r"customers\.csv: the column 'id' is not of type"):
        ingest(ORDERS, [join], columns, base=folder, raw=folder / "raw", engine=engine)


def test_events_that_arrive_too_late_are_compared_by_their_arrival(folder):
    with pytest.raises(JoinError, match="arrived_at is from '2025-01-01"):
        spent(folder, f"{HEADER},arrived_at", "7,2024-03-01,1,2025-01-01", known_at="arrived_at")


@pytest.mark.parametrize("kind", [pa.int64(), pa.string()])
def test_a_full_disk_is_reported_with_the_view_and_leaves_no_files(folder, kind, monkeypatch):
    numbers = pa.array(range(2 * BATCH_ROWS))
    events = [numbers.cast(kind), numbers.cast(pa.timestamp("us")), numbers]
    pq.write_table(pa.table(events, names=HEADER.split(",")), folder / "p.parquet")
    columns, views = arguments(source={"path": "p.parquet"})
    spill = folder / "spill"
    monkeypatch.setattr(tempfile, "tempdir", str(spill))

    with (
        raises(DataError, "SpillDiskFull", "spending", "p.parquet", spill),
        closing(DuckDbSession(memory=2**22, spill=spill)) as session,
        limit_file_size(10_000),
    ):
        load_events(session, views.views[0].source, views.build_specs(columns)[0], folder)

    assert list(spill.glob("sluice-duckdb-*")) == []


@pytest.mark.integration
def test_a_sort_spills_to_disk_and_reports_when_that_is_full(tmp_path):
    query = parse_one("SELECT * FROM RANGE(4000000) AS t (n) ORDER BY HASH(n)", into=exp.Select)

    with closing(DuckDbSession(memory=2**25, spill=tmp_path)) as session:
        assert sum(map(len, session.read(query))) == 4_000_000
    with (
        raises(FeatureError, "SpillDiskFull", "spill"),
        closing(DuckDbSession(memory=2**25, spill=tmp_path)) as session,
        limit_file_size(10_000),
    ):
        session.read(query).read_all()


def test_a_memory_limit_that_is_too_low_names_its_setting():
    query = parse_one("SELECT ARRAY_AGG(n) FROM RANGE(4000000) AS t (n)", into=exp.Select)

    with (
        raises(FeatureError, "InsufficientMemory", "memory"),
        closing(DuckDbSession(memory=2**22)) as session,
    ):
        session.read(query).read_all()


def test_a_path_with_pattern_characters_and_quotes_is_one_file(tmp_path):
    with closing(DuckDbSession(spill=tmp_path / "it's [a]*?/day=1")) as session:
        session.add_batches("t", pa.table({"n": [1]}).to_reader())
        session.add_files("u", session.write(exp.select("*").from_("t"), str(tmp_path / "'[b]")))

        assert session.read(exp.select("*").from_("u")).read_all().to_pylist() == [{"n": 1}]
