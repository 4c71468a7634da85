"""Change topics of a real broker, compared with the table whose changes they record."""

import random
from concurrent.futures import Future
from contextlib import closing

import pytest
import yaml
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient
from sluice_components.draft.infer import infer_project
from sluice_components.errors import ContractError, JoinError
from sluice_components.ingest.open_source import read_source
from sluice_components.ingest.stage import build_table, ingest_plain
from sluice_components.ingest.views.history import compute_features
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.load import load_project
from sluice_components.project.source import Source
from sluice_components.project.views import View, ViewJoin
from sluice_features.online.keys import to_datetime
from sluice_features.online.writer import read_clock
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_monitor.skew.offline_topic import OfflineTopic
from sluice_package.schema import ColumnType
from support.data.tables import contract
from support.features import oracle
from support.features.online import read_rows
from support.features.oracle import HOUR, START
from support.kafka.broker import Record
from support.monitor.served_view import ServedView

UNCHANGED = "__debezium_unavailable_value"
CUSTOMERS = range(5)
VIEW = {
    "name": "orders",
    "key": ["customer"],
    "time": "created_at",
    "where": {"amount": {"above": 10}},
    "latest": ["note"],
    "aggregates": [{"name": "orders", "count": "*"}, {"name": "largest", "max": "amount"}],
}


class Orders:
    """A table that changes once an hour, and its events in three partitions."""

    def __init__(self, broker, folder, seed=0):
        self.broker, self.topic = broker, broker.create_topic("orders", 3)
        self.source = Source(path=f"{broker.url}/{self.topic}", changes="debezium")
        types = {"customer": ColumnType.INTEGER, "note": ColumnType.STRING}
        self.spec = View.model_validate(VIEW | {"source": self.source}).build_spec(types)
        self.view = OnlineView(spec=self.spec, source=self.source)
        self.served = ServedView(folder, self.spec)
        self.store, self.rng, self.rows, self.states = (
            self.served.store,
            random.Random(seed),
            {},
            [],
        )

    def change(self, count):
        records = []
        for _ in range(count):
            records += self._change_row(START + len(self.states) * HOUR)
            self.states.append([self._summarize(one) for one in CUSTOMERS])
        self.broker.produce(self.topic, records)

    def _change_row(self, at):
        key, event = self.rng.randrange(12), {"source": {"ts_ms": at // 1000}}
        cells = {"customer": self.rng.choice(CUSTOMERS), "amount": self.rng.randrange(50)}
        if len(self.states) % 50 == 35:
            self.rows.clear()
            return [Record(event | {"op": "t"}, partition=key % 3)]
        if key not in self.rows:
            self.rows[key] = cells | {"note": f"n{at}", "created_at": to_datetime(at).isoformat()}
            values = [event | {"op": "c", "after": self.rows[key]}]
        elif self.rng.random() < 0.3:
            del self.rows[key]
            values = [event | {"op": "d", "before": {"id": key}}, None]
        else:
            self.rows[key] = self.rows[key] | cells
            values = [event | {"op": "u", "after": self.rows[key] | {"note": UNCHANGED}}]
        return [Record(one, f'{{"id": {key}}}', key % 3) for one in values]

    def _summarize(self, customer):
        own = [r for r in self.rows.values() if r["customer"] == customer and r["amount"] > 10]
        note, largest = (max((r[name] for r in own), default=None) for name in ("note", "amount"))
        return {"note": note, "orders": len(own), "largest": largest}

    def fill(self, **options):
        fill_view(self.store, self.view, **options)
        return read_rows(self.store, self.spec, [{"customer": one, "at": 0} for one in CUSTOMERS])


@pytest.fixture
def orders(broker, tmp_path):
    made = Orders(broker, tmp_path)
    with made.store:
        yield made


def test_source_has_the_rows_that_the_table_has_now(orders):
    orders.change(120)
    rows = read_source(
        "", orders.source, ["_kafka_key", "customer", "amount", "note", "created_at"]
    )
    assert {int(row.pop("_kafka_key")): row for row in rows.table.to_pylist()} == orders.rows


def test_training_row_sees_the_table_as_it_was_at_its_time(orders):
    orders.change(120)
    rows = [{"customer": c, "at": START + n * HOUR} for n in range(1, 121) for c in CUSTOMERS]
    table = oracle.to_table(rows, oracle.ROW_TYPES)
    found = compute_features([orders.source], [orders.spec], table, "at", "")
    assert found.to_pylist() == [one for state in orders.states for one in state]


def test_store_follows_the_table_and_later_changes_are_not_skew(orders):
    logged = []
    for count in (30, 10, 35):
        orders.change(count)
        assert orders.fill() == orders.states[-1]
        assert orders.store.status(orders.spec).keys == sum(
            one["orders"] > 0 for one in orders.states[-1]
        )
        logged += orders.served.look_up([{"customer": c, "at": read_clock()} for c in CUSTOMERS])
    assert orders.fill(rebuild=True) == orders.fill(at=read_clock()) == orders.states[-1]
    logged += orders.served.look_up([{"customer": c, "at": read_clock()} for c in CUSTOMERS])
    lookups = [((one.keys["customer"],), one.views["orders"]) for one in logged]
    with closing(DuckDbSession()) as session:
        checked = OfflineTopic(session, orders.view.locate()).check(lookups)
    assert {verdict.name for one in checked for verdict in one.verdicts.values()} == {
        "EQUAL",
        "LAG",
    }


def test_erasure_removes_the_stored_versions_of_a_key(orders):
    orders.change(20)
    orders.fill()
    orders.store.forget("customer", *map(str, CUSTOMERS))
    orders.change(3)
    orders.fill()
    backend, table = orders.store.backend, f"view:{orders.spec.digest}"
    (values,) = backend.get([(table, [one for batch in backend.scan(table) for one in batch])])
    assert not [one for one in values if b"n17" in one]


def write_customers(broker, *more, **config):
    rng, topic = random.Random(1), broker.create_topic("shop.customers", config=config)
    people = [{"age": rng.randrange(18, 80), "churn": rng.randrange(2)} for _ in range(100)]
    records = [
        Record(
            row | {"balance": day + rng.random()},
            f"c{n}",
            timestamp=START // 1000 + day * 86_400_000,
        )
        for day in range(3)
        for n, row in enumerate(people)
    ]
    broker.produce(topic, [*records, *more])
    return Source(path=f"{broker.url}/{topic}")


def draft(folder, source, target, *others):
    text = infer_project("model", source, folder, target, others=others).text
    (folder / "sluice.yaml").write_text(text)
    project = load_project(folder / "sluice.yaml")
    views = ViewJoin(views=project.views, time=project.time)
    return yaml.safe_load(text), build_table(
        project.source, project.joins, project.columns, base=folder, views=views
    )


@pytest.mark.parametrize(
    ("more", "config", "count"),
    [([], {"cleanup.policy": "compact"}, 100), ([Record(None, "c1")], {}, 99)],
)
def test_draft_reads_one_row_for_each_key(broker, tmp_path, more, config, count):
    project, rows = draft(tmp_path, write_customers(broker, *more, **config), "churn")
    assert (project["source"]["changes"], len(rows)) == ("upsert", count)


def test_draft_keeps_repeated_keys_on_one_side_of_the_split(broker, tmp_path):
    project, _ = draft(tmp_path, write_customers(broker), "churn")
    assert project["split"]["by"] == ["_kafka_key"]


@pytest.fixture
def main(tmp_path):
    lines = (
        f"c{n % 100},2024-01-0{1 + n // 100}T09:{n % 60:02}:00Z,{n * 37 % 101}.5\n"
        for n in range(300)
    )
    (tmp_path / "orders.csv").write_text("customer,at,y\n" + "".join(lines))
    return Source(path="orders.csv")


def test_draft_leaves_out_a_compacted_topic_that_has_lost_versions(broker, tmp_path, main):
    customers = write_customers(broker, **{"cleanup.policy": "compact,delete"})
    broker.delete_records(customers.path.rpartition("/")[2], 50)
    found = infer_project("model", main, tmp_path, "y", others=[customers])
    assert "views:" not in found.text
    assert "left out, because compaction" in str(found.findings)


def test_a_written_view_of_lost_versions_is_refused_unless_it_allows_gaps(broker, tmp_path, main):
    topic = write_customers(broker, **{"cleanup.policy": "compact,delete"}).path
    broker.delete_records(topic.rpartition("/")[2], 50)
    view = {"name": "customers", "source": {"path": topic, "changes": "upsert"}, "latest": ["age"]}
    view |= {"key": {"customer": "_kafka_key"}, "time": "_kafka_changed_at"}
    columns = contract(customer="string", at="timestamp", age="integer").columns

    def join(**stated):
        views = ViewJoin(views=(View.model_validate(view | stated),), time="at")
        return build_table(main, (), columns, base=tmp_path, views=views)

    with pytest.raises(JoinError) as raised:
        join()
    assert raised.value.code == "ViewHistoryLost"
    assert len(join(allow_gaps=True)) == 300


def test_drafted_view_has_the_version_of_each_rows_time(broker, tmp_path, main):
    customers = write_customers(broker, Record(None, "c1"))
    project, rows = draft(tmp_path, main, "y", customers)
    assert "customers" in project["views"][0]["name"]
    assert list(rows["balance"] // 1) == list(rows["at"].dt.day - 1)


@pytest.mark.parametrize(
    ("policy", "text"), [("compact", "is compacted"), ("delete", "only 100 different keys")]
)
def test_existing_project_reads_every_record_and_warns(broker, tmp_path, policy, text):
    source = {"path": write_customers(broker, **{"cleanup.policy": policy}).path}
    found = ingest_plain(
        "", source, [], [{"name": "age", "type": "integer"}], str(tmp_path / "raw")
    )
    assert (found["rows"], text in found["warnings"][0]) == (300, True)


def test_a_user_who_cannot_read_the_cleanup_policy_gets_a_warning(broker, tmp_path, monkeypatch):
    """The shared broker has no ACLs, so the test supplies its refusal."""
    source, refusal = {"path": write_customers(broker).path}, Future()
    refusal.set_exception(KafkaException(KafkaError(KafkaError.TOPIC_AUTHORIZATION_FAILED)))
    monkeypatch.setattr(AdminClient, "describe_configs", lambda *_, **__: {"topic": refusal})
    found = ingest_plain(
        "", source, [], [{"name": "age", "type": "integer"}], str(tmp_path / "raw")
    )
    assert "DescribeConfigs" in found["warnings"][0]


def write_orders(broker, hours_ahead=0):
    """Write inserts without a label, and updates that add it and change `contacts`."""
    records = []
    for n in range(200):
        at = 1_704_200_000_001 + n * 100_000
        row = {
            "customer": f"c{n % 100}",
            "amount": n * 37 % 101,
            "created_at": at + hours_ahead * 3_600_000,
        }
        for op, more in (("c", {"y": None, "contacts": 0}), ("u", {"y": n % 2, "contacts": n % 7})):
            value = {"op": op, "after": row | more, "source": {"ts_ms": at + 5000 * (op == "u")}}
            records.append(Record(value, str(n)))
    broker.produce(topic := broker.create_topic("shop.orders"), records)
    return Source(path=f"{broker.url}/{topic}")


def test_draft_leaves_out_a_column_that_changes_with_the_outcome(broker, tmp_path):
    project, _ = draft(tmp_path, write_orders(broker), "y")
    assert project["features"]["numeric"] == ["amount"]


def test_draft_stops_if_a_number_holds_local_time(broker, tmp_path):
    with pytest.raises(ContractError, match=r"created_at .* 9 hours"):
        draft(tmp_path, write_orders(broker, 9), "y", write_customers(broker))
