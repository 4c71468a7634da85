"""Labels by segment and by user, as gates read them from the ledger."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.types import Arm, ColumnCounts, GateQuery, LabelSums, SegmentCounts
from sluice_judge import segments as judge_segments
from sluice_ledger import segments as ledger_segments
from sluice_ledger.errors import OutdatedServiceError
from sluice_ledger.queries import PairedSegmentsQuery
from sluice_ledger.records import Target
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from support.ledger.rows import answered, document_key, truth
from support.ledger.world import sqlite_world

STABLE, CANDIDATE = "churn-a", "churn-b"
PAIRED = GateQuery(
    gate="g",
    metric="Accuracy",
    comparison="Paired",
    stable=STABLE,
    candidate=CANDIDATE,
    by=("group",),
    tagged=("age", "group"),
)
SPLIT = replace(PAIRED, comparison="Relative", maturity=timedelta(minutes=1))


@pytest.fixture
def world(tmp_path):
    with sqlite_world(tmp_path) as made:
        yield made


@pytest.fixture
def ledger(world):
    opened = world.open()
    yield opened
    opened.close()


@pytest.fixture
def ask(ledger):
    source = LedgerEvidence(lambda: ledger)

    def ask_after(query, window=None):
        (found,) = source.windows(
            "churn", (replace(query, cursor=window.cursor if window else ""),)
        )
        assert not found.error
        return found

    return ask_after


def tag(value):
    return {ledger_segments.build_segment_key(CANDIDATE, "group"): value} if value else None


def add_pairs(ledger, *rows):
    """Each row is the segment, both predictions, and the label."""
    for number, (value, old, new, label) in enumerate(rows):
        copy = answered(f"r{number}", CANDIDATE, new, mirrored=True, segments=tag(value))
        ledger.append_predictions([answered(f"r{number}", STABLE, old), copy])
        ledger.append_labels([truth(f"r{number}", label)] if label else [])


def test_the_judge_and_the_ledger_agree_on_the_special_segments():
    for name in ("OTHER", "MISSING", "ABSENT"):
        assert getattr(judge_segments, name) == getattr(ledger_segments, name)
    assert judge_segments.MAX_SEGMENTS == ledger_segments.MAX_SEGMENTS + 1


def test_both_servers_get_the_segment_columns_of_all_gates(ledger, ask):
    ask(PAIRED)
    for revision in (STABLE, CANDIDATE):
        policy = json.loads(ledger.get_document(document_key("segment-policy", revision)).body)
        assert policy == {"defined_by": CANDIDATE, "columns": ["age", "group"]}


@pytest.mark.parametrize("later", [(), (replace(PAIRED, by=(), tagged=()),)])
def test_the_policy_is_withdrawn_when_no_gate_needs_a_column(ledger, later):
    source = EvidenceByMetric({"Accuracy": LedgerEvidence(lambda: ledger)})
    keys = [document_key("segment-policy", one) for one in (STABLE, CANDIDATE)]
    source.windows("churn", (PAIRED,))
    source.windows("another", ())
    assert all(map(ledger.get_document, keys))
    source.windows("churn", later)
    assert not any(map(ledger.get_document, keys))


def test_pairs_are_counted_by_segment_including_unlabelled_and_untagged_ones(ledger, ask):
    first = ask(PAIRED)
    rows = ["a101", "a001", "b011", "b011"]
    add_pairs(ledger, *rows, ("b", "1", "1", ""), ("", "1", "1", "1"), ("", "1", "1", ""))
    window = ask(PAIRED, first)
    a = SegmentCounts("a", 2, 0, LabelSums(2, 1, 1, 2, 2, 2, 1))
    b = SegmentCounts("b", 2, 1, LabelSums(2, 2, 2, 2, 0, 0, 0))
    expected = ColumnCounts(column="group", segments=(a, b), untagged=1, untagged_waiting=1)
    assert (window.segments, window.pairs.total) == ((expected,), 5)


def test_paired_errors_are_summed_by_segment(ledger, ask):
    query = replace(PAIRED, metric="MeanAbsoluteError")
    ledger.declare_targets(
        Target(deployment="churn", revision=one, classes=()) for one in (STABLE, CANDIDATE)
    )
    first = ask(query)
    add_pairs(ledger, "a352", "b111")
    assert ask(query, first).segments[0].segments[0].sums == (1, 1, 1, 1, 3, 9, 3)


def test_an_older_service_gives_no_counts_instead_of_unchecked_segments(ledger, ask, monkeypatch):
    def refuse(*_):
        raise OutdatedServiceError("too old")

    monkeypatch.setattr(PairedSegmentsQuery, "evaluate", refuse)
    monkeypatch.setattr(type(ledger), "put_document", refuse)
    with pytest.raises(AssertionError, match="too old"):  # `ask` expects a window without an error
        ask(PAIRED, ask(PAIRED))


@pytest.mark.parametrize(("stable_tag", "untagged"), [("a", 0), ("", 1)])
def test_split_traffic_needs_the_tags_of_stable(world, ledger, ask, stable_tag, untagged):
    first = ask(SPLIT)
    old = answered("r1", segments=tag(stable_tag))
    ledger.append_predictions([old, answered("r2", CANDIDATE, "0", segments=tag("a"))])
    ledger.append_labels([truth("r1"), truth("r2")])
    world.clock.turn(120)
    (column,) = ask(SPLIT, first).segments
    counts = SegmentCounts("a", 1 - untagged, 0, LabelSums(1 - untagged, 0, 0, 1, 1, 1))
    assert (column.segments, column.untagged) == ((counts,), untagged)


@pytest.mark.parametrize("by", [(), ("group",)])
@pytest.mark.parametrize("adapts", [False, True])
def test_each_user_counts_once_on_split_traffic(world, ledger, ask, by, adapts):
    query = replace(SPLIT, by=by, adapts_maturity=adapts)
    ledger.append_predictions([answered("shadow", subject="ann")])
    world.clock.turn(60)
    windows = [ask(query)]
    for number in range(3):
        rows = [answered(f"{who}{number}", CANDIDATE, "0", subject=who) for who in ("ann", "bo")]
        rows.append(answered(f"anonymous{number}", CANDIDATE))
        ledger.append_predictions(rows)
        ledger.append_labels(truth(one.request_id) for one in rows)
        world.clock.turn(120)
        windows.append(ask(query, windows[-1]))
    for _ in range(3):
        world.clock.turn(120)
        windows.append(ask(query, windows[-1]))
    arms = [one.candidate for one in windows]
    assert (sum(one.total for one in arms), sum(one.bad for one in arms)) == (5, 2)
    assert sum(one.coverage[1].users for one in windows if one.coverage) == 2


def test_a_cursor_of_an_earlier_version_continues(world, ledger, ask):
    first = ask(SPLIT)
    ledger.append_predictions([answered("r1")])
    ledger.append_labels([truth("r1")])
    world.clock.turn(120)
    earlier = replace(first, cursor=first.cursor.rpartition(",")[0])
    assert ask(SPLIT, earlier).stable == Arm(total=1, bad=0)
