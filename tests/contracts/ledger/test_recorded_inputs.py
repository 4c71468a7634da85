"""Recorded inputs: their labels, limits, namespaces and erasure."""

from collections import Counter
from dataclasses import replace

import pytest
from sluice_ledger import paging
from sluice_ledger.recorded_inputs import RecordingStatus, is_sampled, iterate_inputs
from sluice_ledger.records import Target
from sluice_ledger.served_rows import digest_entity
from support.ledger.inputs import POLICY, record_inputs
from support.ledger.rows import answered, reviewed, truth


def record(ledger, ids, **fields):
    return record_inputs(
        ledger, "churn", {"town": [f"Łódź {one}" for one in ids]}, ids=ids, **fields
    )


def read(ledger):
    """Return the stored rows, after checking that the counts agree with them."""
    rows = [
        row
        for one in iterate_inputs(ledger, "churn")
        for row in zip(one.request_ids, one.rows, one.columns["town"], one.labels, strict=True)
    ]
    status = ledger.read_recording("churn")
    assert (status.rows, status.labelled) == (len(rows), sum(one[3] is not None for one in rows))
    assert bool(status.bytes) == bool(rows)
    return rows


def test_rows_have_their_current_label_in_any_order_of_arrival(ledger, monkeypatch):
    monkeypatch.setattr(paging, "PAGE_ROWS", 1)
    ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=("0", "1"))])
    ledger.append_labels([truth("a"), truth("e", "impossible")])
    record(ledger, "ab")
    record(ledger, "cde")
    ledger.append_labels([truth("b"), truth("c"), truth("d", row=1)])
    ledger.append_labels([truth("b", "0"), truth("c", "0", correction=True)])
    ledger.append_predictions([answered("e")])
    assert [one[3] for one in read(ledger)] == ["1", "1", "0", None, None]


def test_first_use_of_a_request_id_is_kept(ledger):
    assert record_inputs(ledger, "churn", {"town": ["x", "y", "z"]}, ids="aab") == 2
    assert (record(ledger, "bc"), record(ledger, "bc")) == (1, 0)
    assert [one[2] for one in read(ledger)] == ["x", "z", "Łódź c"]


def test_rows_are_found_by_key_in_their_own_deployment(ledger):
    record_inputs(
        ledger,
        "churn",
        {"n": [1.0, 2.0], "id": [0, 2**63 - 1], "on": [None, 1], "text": ["", "\0'"]},
        requests=[("r", 5.0, [3, 7])],
        types={"n": "integer", "id": "integer", "on": "timestamp", "text": "string"},
        withheld=["email"],
    )
    record_inputs(ledger, "other", {"n": [9]}, ids="s")
    ledger.append_labels([replace(reviewed("r"), row=7)])
    (found,) = ledger.find_inputs("churn", [("r", 7), ("r", 4), ("s", 0)])
    assert (found.rows, found.at, found.labels, found.labelled_by) == ([7], [5.0], ["1"], ["ann"])
    on = "1970-01-01T00:00:00.000001+00:00"
    assert found.format_inputs(0) == {
        "n": 2,
        "id": 2**63 - 1,
        "on": on,
        "text": "\0'",
        "email": "***",
    }
    assert ledger.read_recording("churn").withheld == ("email",)


def record_days(world, ledger, days, rows):
    """Record under a limit of about 600 rows, and label the first half of each day's rows."""
    policy = replace(POLICY, max_bytes=14_000, retention_seconds=20 * 86_400)
    for day in days:
        world.clock.turn(86_400)
        requests = [(str(day), float(day), list(range(rows)))]
        record(ledger, range(rows), requests=requests, policy=policy)
        ledger.append_labels([truth(str(day), row=row) for row in range(rows // 2)])
        assert ledger.read_recording("churn").bytes <= policy.max_bytes
    return ledger.read_recording("churn")


def test_size_limit_keeps_the_newest_rows_and_a_sample_of_every_day(world, ledger):
    status = record_days(world, ledger, range(12), 128)
    rows = read(ledger)
    counts = Counter(int(one[0]) for one in rows)
    assert (counts[11], status.oldest, status.evicted) == (128, 0.0, 12 * 128 - len(rows))
    assert min(counts[day] for day in range(12)) == pytest.approx(128 * status.thinned_rate, abs=2)
    assert max(day for day in counts if counts[day] < 128) == status.thinned_until
    assert all((town, bool(label)) == (f"Łódź {n}", n < 64) for _, n, town, label in rows)
    assert status.labelled == pytest.approx(len(rows) / 2, rel=0.1)
    ledger.set_recording("churn", replace(POLICY, max_bytes=0))
    assert read(ledger) == []


def test_the_sample_grows_again_after_a_limit_that_was_too_low(world, ledger):
    record(ledger, range(200), requests=[("peak", 0.0, list(range(200)))])
    ledger.set_recording("churn", replace(POLICY, max_bytes=400))
    lowest = ledger.read_recording("churn").thinned_rate
    assert record_days(world, ledger, range(8), 128).thinned_rate > lowest


def test_stopped_recording_keeps_its_rows_until_they_expire(world, ledger):
    record(ledger, "a")
    assert (record(ledger, "b", policy=None), len(read(ledger))) == (0, 1)
    ledger.report_dropped_inputs("churn", 3, "too large")
    assert ledger.read_recording("churn").problem == "too large"
    world.clock.turn(POLICY.retention_seconds + 1)
    ledger.set_recording("churn", None)
    assert ledger.read_recording("churn") == RecordingStatus(dropped=3)


def test_namespaces_share_neither_rows_nor_labels(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    record(shop, "a")
    assert bank.read_recording("churn") == RecordingStatus()
    assert bank.find_inputs("churn", [("a", 0)]) == ()
    bank.append_labels([truth("a")])
    record_inputs(bank, "churn", {"town": ["Bern"]}, ids="a")
    assert (read(shop), read(bank)) == ([("a", 0, "Łódź a", None)], [("a", 0, "Bern", "1")])
    assert bank.find_inputs("churn", [("a", 0)])[0].request_ids == ["a"]


def test_erasure_deletes_only_the_rows_of_a_subject_and_rejects_later_ones(ledger):
    ann, bob = digest_entity("ann"), digest_entity("bob")
    subjects = [[ann, bob, None], [None, None, ann]]
    record(ledger, "xyz", requests=[("r", 1.0, [0, 1, 2])], subjects=subjects)
    record(ledger, "s")
    ledger.append_labels([truth("r"), truth("r", row=1), replace(truth("s"), subject="ann")])
    assert ledger.erase_subjects(["ann"], dry_run=True).counts["recorded_inputs"] == 3
    assert ledger.erase_subjects(["ann"]).counts["recorded_inputs"] == 3
    assert record(ledger, "st", subjects=[[None, ann]]) == 0
    assert read(ledger) == [("r", 1, "Łódź y", "1")]
    assert next(iterate_inputs(ledger, "churn")).subjects[0] not in {None, bob}
    assert (ledger.erase_subjects(["bob"]).found, read(ledger)) == ((0,), [])


@pytest.mark.parametrize("rows", [1, 4000])
def test_sample_has_the_requested_share_and_grows_with_the_rate(rows):
    keys = [(str(number // rows), number % rows) for number in range(4000)]
    small, large = ({key for key in keys if is_sampled(*key, rate)} for rate in (0.1, 0.5))
    assert small < large
    assert (len(small), len(large)) == pytest.approx((400, 2000), rel=0.15)
