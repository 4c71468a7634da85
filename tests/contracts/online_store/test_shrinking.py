"""A source that has shrunk sharply does not replace a copy without confirmation."""

import pyarrow.parquet as pq
import pytest
from sluice_components.materialize.stage import fill_view
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import Aggregate, Key, ViewSpec
from sluice_features.online import StoreError, ViewStatus
from sluice_features.online.backend import SIZE_PREFIX
from sluice_features.online.shrinkage import check_recreated_topic
from sluice_features.online.status import StreamStatus
from sluice_features.online.writer import write_view
from support.features.oracle import DAY, START, to_table

pytestmark = pytest.mark.slow
FIELDS = {
    "name": "visits",
    "source": "",
    "types": {"user": "integer", "at": "timestamp"},
    "keys": [Key(name="user", column="user")],
    "time": "at",
}
WEEK = ViewSpec(**FIELDS, aggregates=[Aggregate(name="n", function="count", over=7 * DAY)])
TOTAL = ViewSpec(**FIELDS, aggregates=[Aggregate(name="n", function="count")])


def visits(users, day=0):
    return [{"user": user, "at": START + day * DAY} for user in range(users)]


@pytest.fixture
def fill(store, tmp_path):
    def run(events, day=1, spec=WEEK, **options):
        pq.write_table(to_table(events, spec.types), tmp_path / "a.parquet")
        view = OnlineView(spec=spec, source=Source(path="a.parquet"), base=str(tmp_path), **options)
        return fill_view(store, view, START + day * DAY)

    return run


def test_the_copy_stays_until_the_source_is_complete_again(store, fill):
    fill(visits(100) * 4)
    with pytest.raises(StoreError, match="from 400 recent events to 100"):
        fill(visits(100))
    found = store.read(WEEK, {"user": [99]}, START)
    assert (found.columns, bool(found.status.shrinkage)) == ({"n": [4]}, True)
    assert not fill(visits(100) * 4).shrinkage


def test_small_losses_add_up_until_they_are_confirmed(fill):
    fill(visits(100), 1, TOTAL)
    fill(visits(80), 2, TOTAL)
    with pytest.raises(StoreError, match="from 100 keys to 64"):
        fill(visits(64), 30, TOTAL)
    fill(visits(64), 30, TOTAL, allow_shrink=True)
    assert fill(visits(60), 30, TOTAL).keys == 60


def test_expired_events_may_be_deleted(fill):
    fill(visits(100) + visits(10, day=4), 5)
    assert fill(visits(10, day=4), 8).keys == 10
    assert fill(visits(10, day=4), 12).keys == 10


def test_the_rows_of_erased_keys_may_be_deleted(store, fill):
    fill(visits(100) + visits(1) * 500)
    store.forget("user", *map(str, range(90)))
    assert [fill(visits(100)[90:]).keys for _ in range(2)] == [10, 10]


def test_a_copy_of_an_earlier_release_is_protected_unless_it_is_exempt(store, fill, monkeypatch):
    fill(visits(100))
    store.backend.drop(SIZE_PREFIX + WEEK.digest)
    with pytest.raises(StoreError, match="from 100 keys to 5"):
        fill(visits(5))
    monkeypatch.setenv("SLUICE_ALLOW_SHRINK", "carts, visits")
    assert fill(visits(5)).keys == 5


def test_only_a_recreated_topic_must_keep_its_keys(store):
    empty = ViewStatus(spec=WEEK, as_of=START, stream=StreamStatus(cutoff=START, topic_id="a"))
    write_view(store.backend, empty, [([b"%d" % key for key in range(20)], [b""] * 20)])
    check_recreated_topic(store, empty)
    with pytest.raises(StoreError, match="from 20 keys to 0"):
        check_recreated_topic(store, empty.update_stream(topic_id="b"))


def test_an_export_without_its_newest_days_is_refused(fill):
    events = [one for day in range(7) for one in visits(20, day)]
    fill(events, 7)
    with pytest.raises(StoreError, match="recent"):
        fill(events[:-40], 7)
