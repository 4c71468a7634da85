"""Views over a real topic: fills, the job that follows it, training's rule, and the skew check."""

import json
import threading
from collections import Counter, deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from datetime import timedelta

import pytest
import sluice as api
import yaml
from sluice.services.features.results import describe_view
from sluice_components.errors import ContractError, SourceError
from sluice_components.ingest.open_source import open_files
from sluice_components.ingest.snapshot import keep_snapshots
from sluice_components.ingest.views.events import load_events
from sluice_components.ingest.views.history import add_rows, read_features
from sluice_components.materialize import topic_feed, topic_job
from sluice_components.materialize.stage import fill_view, open_topic_job
from sluice_components.materialize.views import OnlineView
from sluice_components.project.config import Project
from sluice_components.project.source import Source
from sluice_components.table.topic_file import list_warnings
from sluice_features.online import StoreError, open_store
from sluice_features.online.keys import to_datetime
from sluice_features.online.writer import read_clock
from sluice_features.sql.duckdb_session import DuckDbSession
from sluice_ledger.erasure import ErasureList
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import find_sqlite_file
from sluice_monitor.retraining.training import take_fingerprints
from sluice_monitor.skew import offline_topic
from sluice_monitor.skew.classify import find_worst
from sluice_monitor.skew.offline_topic import OfflineTopic
from sluice_topics.errors import TopicError
from support.cli.command_line import sluice
from support.eventually import eventually
from support.features import oracle
from support.features.online import read_rows, select_known
from support.features.oracle import DAY, HOUR
from support.features.projects import PROJECT
from support.kafka.broker import Record
from support.monitor.served_view import ServedView

NOW = read_clock()
SPEC = oracle.make_spec(known_at=None, id=None)


def encode(event):
    times = {name: event.get(name) for name in ("paid_at", "arrived_at")}
    return event | {name: at and to_datetime(at).isoformat() for name, at in times.items()}


def pay(customer=1, amount=1.0, ago=HOUR, **changes):
    event = {"customer_id": customer, "paid_at": NOW - ago, "arrived_at": NOW, "amount": amount}
    return encode(event | {"payment_id": None, "status": "paid", "test": False}) | changes


class World:
    def __init__(self, broker, folder, spec, partitions):
        self.broker, self.topic = broker, broker.create_topic("payments", partitions)
        self.url = f"{broker.url}/{self.topic}"
        self.view = OnlineView(spec=spec, source=Source(path=self.url))
        self.served = ServedView(folder, spec)
        self.store = self.served.store

    @property
    def status(self):
        return self.store.status(self.view.spec)

    def send(self, *records, producer=None):
        self.broker.produce(self.topic, records, producer)

    def fill(self, **options):
        return fill_view(self.store, self.view, **options)

    def count(self, customer=1):
        keys = {"customer": [customer]}
        return self.store.read(self.view.spec, keys, read_clock()).columns["payments_2d"][0]

    def wait_until_fresh(self):
        now = read_clock()
        eventually(lambda: self.status and self.status.as_of > now)

    @contextmanager
    def follow(self):
        stop = threading.Event()

        def run():
            with (
                suppress(InterruptedError),
                open_topic_job(self.store, self.view, stop=stop) as job,
            ):
                deque(job.follow(), maxlen=0)

        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(run)
            try:
                yield
            finally:
                stop.set()
                running.result()

    def look_up(self, *customers):
        rows = self.served.look_up([{"customer": one, "at": read_clock()} for one in customers])
        return [((one.keys["customer"],), one.views["spending"]) for one in rows]

    def classify(self, lookups):
        with closing(DuckDbSession()) as session:
            return [
                one.verdicts for one in OfflineTopic(session, self.view.locate()).check(lookups)
            ]


@pytest.fixture
def create(broker, tmp_path):
    worlds = []

    def create(spec=SPEC, partitions=1):
        worlds.append(World(broker, tmp_path, spec, partitions))
        return worlds[-1]

    yield create
    worlds[-1].store.close()


def test_two_jobs_and_a_fill_count_each_event_once(create, monkeypatch):
    monkeypatch.setattr(topic_feed, "BATCH_RECORDS", 1)
    monkeypatch.setattr(topic_feed, "_POLL_RECORDS", 40)
    world = create(oracle.make_spec(id=None), partitions=3)
    events = oracle.generate(3, events=450, start=NOW - 4 * DAY + HOUR // 2).events
    world.send(*map(encode, events[:150]))
    with world.follow(), world.follow():
        world.send(*map(encode, events[150:300]))
        world.fill(rebuild=True)
    with world.follow(), world.follow():
        world.send(*map(encode, events[300:]))
        assert world.fill().events == 450
    spec, cutoff = world.view.spec, world.status.stream.cutoff
    rows = [{"customer": key, "at": cutoff + n * HOUR} for key in range(6) for n in (0, 5, 30, 90)]
    expected = oracle.compute(spec, select_known(spec, events, cutoff), rows)
    assert oracle.find_differences(expected, read_rows(world.store, spec, rows)) == []
    assert world.status.stream.waiting > 0


def test_quiet_topic_is_fresh_and_stopped_job_is_stale(create):
    world = create()
    with world.follow():
        world.wait_until_fresh()
        world.wait_until_fresh()
    status = world.status
    states = [describe_view(SPEC, status, status.as_of + n * 1_000_000).state for n in (59, 61)]
    assert (states, status.keys) == (["ok", "stale"], 0)


def test_only_committed_records_count_and_an_open_transaction_is_lag(create):
    world = create()
    with world.follow():
        producer = world.broker.begin_transaction()
        world.send(pay(), pay(), producer=producer)
        world.send(pay())

        def is_behind():
            return (status := world.status) and status.written_at - status.as_of > 500_000

        eventually(is_behind)
        assert world.count() == 0
        producer.abort_transaction()
        producer.begin_transaction()
        world.send(pay(), producer=producer)
        producer.commit_transaction()
        eventually(lambda: world.status.offsets == {0: 6})
        world.wait_until_fresh()
    assert world.count() == 2


def test_followed_view_leaves_out_the_subjects_on_the_list_of_the_ledger(create):
    world = create()
    file = find_sqlite_file(world.store.address).with_name("ledger.db")
    with SqliteLedger(file) as ledger:
        ledger.erase_subjects(["1", "3"])
        ledger.apply_erasures(ErasureList(entity_keys=frozenset({"customer"})))
    world.send(pay(1), pay(2))
    with world.follow():
        world.wait_until_fresh()
        world.send(pay(1), pay(3), pay(2))
        eventually(lambda: world.count(2) == 2)
    assert world.store.find_entities("customer", ["1", "2", "3"]) == {"2"}


def test_job_reads_an_added_partition(create):
    world = create()
    with world.follow():
        world.wait_until_fresh()
        world.broker.add_partitions(world.topic, 2)
        world.send(Record(pay(), partition=1))
        eventually(lambda: world.count() == 1)


def test_copy_is_built_again_if_its_offsets_no_longer_apply(create, caplog):
    world = create()
    world.send(pay())
    world.fill()
    world.send(pay(), pay())
    world.broker.delete_records(world.topic, 2)
    assert (world.fill().events, world.count()) == (1, 1)
    assert "retention removed offsets 1 to 1 of partition 0" in caplog.text
    world.broker.delete_topic(world.topic)
    world.broker.create_named_topic(world.topic)
    world.send(*[pay(2)] * 4)
    assert (world.fill().events, world.count(), world.count(2)) == (4, 0, 4)
    assert "the topic was deleted and created again" in caplog.text


def test_future_events_are_reported_and_an_emptied_topic_is_refused(create, monkeypatch):
    world = create()
    world.send(*map(pay, range(20)), pay(ago=-9 * HOUR))
    world.fill()
    assert describe_view(SPEC, world.fill(), NOW).state == "incomplete"
    world.broker.delete_topic(world.topic)
    world.broker.create_named_topic(world.topic)
    with pytest.raises(StoreError, match="from 20 keys to 0"):
        world.fill()
    assert (describe_view(SPEC, world.status, NOW).state, world.count()) == ("refused", 1)
    monkeypatch.setenv("SLUICE_ALLOW_SHRINK", SPEC.name)
    assert describe_view(SPEC, world.fill(), NOW).state == "ok"


def test_fill_continues_a_copy_until_it_is_old_or_lacks_an_entity(create, monkeypatch):
    world = create()
    world.send(pay())
    first = world.fill()
    world.store.forget("customer", "1")
    world.send(pay())
    assert (world.fill().started_at, world.count()) == (first.started_at, 0)
    world.store.allow("customer", "1")
    second = world.fill()
    assert world.count() == 2
    monkeypatch.setattr(topic_job, "REBUILD_AFTER", 0)
    assert world.fill().started_at > second.started_at


def test_feed_reports_a_broker_that_sends_nothing(create, monkeypatch):
    monkeypatch.setenv("SLUICE_KAFKA_TIMEOUT", "0.1")
    feed = topic_feed.ConsumerFeed(create().view)
    with (
        closing(feed),
        pytest.raises(TopicError, match="has new records, but the broker sent none"),
    ):
        feed.read({0: 0}, {0: 1})


def test_since_leaves_out_earlier_records(create):
    world = create()
    since = to_datetime(NOW - DAY).replace(tzinfo=None)
    world.view = OnlineView(spec=SPEC, source=Source(path=world.url, since=since))
    old = Record(pay(), timestamp=(NOW - 2 * DAY) // 1000)
    world.send(old, pay(), old)
    assert (world.fill().events, world.count()) == (1, 1)


def test_job_and_training_skip_and_name_the_same_records(create):
    world = create()
    bad = [b"{", None, pay(amount="much"), pay(paid_at="soon"), pay(None), pay(amount=[1, {}])]
    world.send(pay(amount=2.0), *bad, pay(amount="3.5"), pay(paid_at="01/02/2024"))
    status = world.fill()
    assert (status.stream.skipped, status.stream.last_skipped) == (
        7,
        "partition 0, offset 8: The field 'paid_at' is not of type timestamp",
    )
    rows, source = [{"customer": 1, "at": read_clock()}], world.view.skip_bad_records().source
    with keep_snapshots(), closing(DuckDbSession()) as session:
        events = load_events(session, source, SPEC, ".")
        table = add_rows(session, [SPEC], oracle.to_table(rows, oracle.ROW_TYPES), "at")
        trained = oracle.to_records(read_features(session, [SPEC], table, [events], "at"))
        warnings = list_warnings(open_files(".", source))
        clean = Source(path=world.url, offsets={0: (3, 9)})
        with pytest.raises(
            ContractError, match="offset 3: The field 'amount' is not of type float"
        ):
            load_events(session, clean, SPEC, ".")
    assert trained[0]["spent_2d"] == 5.5
    assert oracle.find_differences(trained, read_rows(world.store, SPEC, rows)) == []
    counts = [text.split("; skipped ")[1] for text in warnings if "changes: upsert" not in text]
    assert sum(int(text.split()[0]) for text in counts) == 7


def test_record_that_breaks_a_table_does_not_fail_its_batch(create):
    world = create()
    world.send(pay(), pay(**{f"field{n}": n for n in range(30_000)}), pay())
    assert (world.fill().stream.last_skipped[:21], world.count()) == ("partition 0, offset 1", 2)


def count_verdicts(verdicts):
    return Counter(find_worst(one.values()).value for one in verdicts)


def test_skew_check_tells_lag_from_wrong_values_by_offsets(create, monkeypatch):
    world = create(oracle.make_spec(), partitions=2)
    events, lookups = oracle.generate(5, events=300, start=NOW - 6 * DAY).events, []
    for start in (0, 100, 200):
        world.send(*map(encode, events[start : start + 100]))
        world.fill()
        lookups += world.look_up(*range(6))
    assert set(count_verdicts(world.classify(lookups[12:]))) == {"equal"}
    lookups[0][1].values["payments_2d"] += 1
    verdicts = count_verdicts(world.classify(lookups))
    assert (verdicts["wrong"], set(verdicts)) == (1, {"equal", "lag", "wrong"})
    monkeypatch.setattr(offline_topic, "MAX_COPIES", 0)
    assert set(count_verdicts(world.classify(lookups))) == {"equal", "unknown"}


def test_retention_excuses_only_the_features_that_it_can_affect(create):
    world = create()
    history = ((9.0, 5 * DAY), (2.0, 4 * DAY), (1.0, HOUR))
    world.send(*(Record(pay(1, n, ago), timestamp=(NOW - ago) // 1000) for n, ago in history))
    world.fill()
    world.broker.delete_records(world.topic, 1)
    lookups = world.look_up(1)
    lookups[0][1].values["payments_2d"] += 1
    (verdicts,) = world.classify(lookups)
    assert (verdicts["largest"].value, verdicts["payments_2d"].value) == ("unknown", "wrong")


def build_project(url):
    project = yaml.safe_load(PROJECT)
    project["views"][0]["source"] = {"path": url}
    return project


def test_retraining_counts_new_records_but_not_removed_ones(create, tmp_path):
    world = create()
    (tmp_path / "profiles.csv").write_text("customer,at,plan\n")
    project = Project.model_validate(build_project(world.url) | {"source": {"path": world.url}})

    def check():
        with keep_snapshots():
            return take_fingerprints(project, tmp_path)

    world.send(b"a check reads no record", b"so these are never decoded")
    first = check()
    world.broker.delete_records(world.topic, 1)
    assert (check(), first.records) == (first, 2)
    world.send(pay())
    assert check() == first.model_copy(update={"records": 3})


def test_project_is_followed_listed_and_filled(create, tmp_path, monkeypatch):
    world = create()
    monkeypatch.chdir(tmp_path)
    (tmp_path / "sluice.yaml").write_text(yaml.safe_dump(build_project(world.url)))
    world.send(pay(amount=4.0), b"{")
    client = api.Client()
    with closing(client.follow_features()) as views:
        with pytest.warns(api.SluiceWarning, match="skipped 1 record.*offset 1: The value is not"):
            view = next(views)
        assert (view.name, view.followed, view.max_lag) == ("spending", True, timedelta(hours=2))
        world.send(pay(amount=3.0))
        eventually(lambda: client.get_features({"customer": 1})[0].values == {"spent_7d": 7})
    done = sluice(tmp_path, "features", "fill", "spending", "--rebuild", "-o", "json")
    (filled,) = json.loads(done.stdout)
    assert (filled["events"], filled["skipped_records"], filled["followed"]) == (2, 1, False)
    assert "skipped 1 record; the last one" in sluice(tmp_path, "features").stdout
    done = sluice(tmp_path, "features", "fill", "--follow", "--at", "2024-01-01")
    assert "--follow cannot be combined with --at" in done.stderr


def test_unknown_topic_names_the_view(broker, tmp_path):
    view = OnlineView(spec=SPEC, source=Source(path=f"{broker.url}/absent"))
    with (
        open_store(f"sqlite:///{tmp_path}/store.db") as store,
        pytest.raises(SourceError, match=r"view spending: The topic .*/absent does not exist"),
    ):
        fill_view(store, view)
