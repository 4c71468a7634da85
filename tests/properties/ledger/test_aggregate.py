"""Per-commit aggregates sum to a single count, however records are split into commits."""

from collections import Counter
from datetime import date

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_ledger.aggregate.aggregator import Aggregator
from sluice_ledger.aggregate.commit_rows import (
    Answer,
    ExistingRows,
    KpiEventValue,
    LedgerPosition,
    RevisionPair,
    RowKey,
)
from sluice_ledger.batch import RecordBatch
from sluice_ledger.records import KpiEvent, Label, Prediction
from support.conditions import count_if
from support.ledger.rows import answered, happened, truth

Record = Prediction | Label | KpiEvent
REVISIONS = ("churn-a", "churn-b", "churn-c")
DAY = date(2026, 3, 1)
TICK = 7
SAID = st.sampled_from(["0", "1", None])


@st.composite
def commits(draw: st.DrawFn) -> list[list[Record]]:
    """Records in any order, some duplicated or conflicting, split into commits."""
    records: list[Record] = []
    for number in range(draw(st.integers(0, 5))):
        request = f"r{number}"
        for by in REVISIONS:
            if said := draw(SAID):
                mirrored = draw(st.booleans())
                records.append(answered(request, by, said, mirrored=mirrored))
        if label := draw(SAID):
            records.append(truth(request, label))
        if label := draw(SAID):
            records.append(truth(request, label, correction=True))
        if draw(st.booleans()):
            records.append(happened(f"e{number}", request, draw(st.sampled_from([1.0, 2.0]))))
    again = draw(st.lists(st.sampled_from(records), max_size=5)) if records else []
    order = draw(st.permutations([*records, *again]))
    cuts = sorted(draw(st.sets(st.integers(0, len(order)), max_size=6)))
    return [order[a:b] for a, b in zip([0, *cuts], [*cuts, len(order)], strict=True)]


def stored(known: ExistingRows, written) -> None:
    """What a database would know after the commit, from its rows alone."""
    for _, p in written.predictions:
        answer = Answer(p.deployment, p.prediction, p.mirrored, DAY, TICK)
        known.answers.setdefault(RowKey(p.request_id, p.row), {})[p.revision] = answer
    for (request, row, scope), owner in written.assigned.items():
        if scope in (labels := known.labels.get(RowKey(request, row), {})):
            labels[owner] = labels.pop(scope)
    for one in (*(one for _, one in written.labels), *written.corrections):
        known.add_label(one.request_id, one.row, written.find_scope(one), one.label)
    for _, e in written.events:
        event = KpiEventValue(RowKey(e.request_id, e.row), e.name, e.value)
        known.events[e.event_id] = event
        known.events_about.setdefault(event.key, []).append(event)


def copied(known: ExistingRows) -> ExistingRows:
    return ExistingRows(
        answers={key: dict(by) for key, by in known.answers.items()},
        labels={key: dict(by) for key, by in known.labels.items()},
        events=dict(known.events),
        events_about={key: list(events) for key, events in known.events_about.items()},
    )


def taken_in(history: list[list[Record]]):
    known, last, done = ExistingRows(), 0, []
    for commit in history:
        aggregator = Aggregator(copied(known), LedgerPosition(last, DAY, TICK))
        for one in commit:
            aggregator.add_batch(
                RecordBatch(
                    predictions=(one,) if isinstance(one, Prediction) else (),
                    labels=(one,) if isinstance(one, Label) else (),
                    events=(one,) if isinstance(one, KpiEvent) else (),
                )
            )
        last = aggregator.position.last
        done.append(aggregator.rows)
        stored(known, aggregator.rows)
    return done, known, last


def counted(done, pair: RevisionPair) -> tuple[int, ...]:
    """What commits have counted of a pair, and what corrections have changed in that."""
    sums = [0, 0, 0, 0]
    for one in done:
        counts = [(outcome, often) for (of, outcome), often in one.paired.items() if of == pair]
        counts += [(change, 1) for _, of, change, _ in one.pair_changes if of == pair]
        for outcome, often in counts:
            sums = [a + often * b for a, b in zip(sums, outcome, strict=True)]
    return tuple(sums)


@pytest.mark.at_least(labelled=10, waiting=1)
@pytest.mark.slow
@given(commits())
def test_pairs_and_arms_sum_to_the_final_true_counts(history):
    done, known, _ = taken_in(history)
    for first, second in (REVISIONS[:2], REVISIONS[1:], REVISIONS[::2]):
        pair = RevisionPair("churn", first, second)
        both = [key for key, by in known.answers.items() if {first, second} <= by.keys()]
        labelled = [key for key in both if key in known.labels]
        count_if("labelled", labelled)
        count_if("waiting", len(both) > len(labelled))
        expected = Counter(
            tuple(
                known.answers[key][by].prediction != known.find_label(key, "churn")
                for by in (first, second)
            )
            for key in labelled
        )
        assert counted(done, pair) == (
            expected[False, True],
            expected[False, False] + expected[True, True],
            expected[True, False],
            expected[True, True],
        )
        waiting = sum(one.waiting[pair, DAY] for one in done)
        assert waiting == len(both) - len(labelled)


@pytest.mark.at_least(followed=10)
@pytest.mark.slow
@given(commits())
def test_events_add_up_for_each_revision_that_users_saw(history):
    done, known, _ = taken_in(history)
    for revision in REVISIONS:
        followed = [
            event.value
            for event in known.events.values()
            if (answer := known.answers.get(event.key, {}).get(revision)) and not answer.mirrored
        ]
        count_if("followed", followed)
        sums = [kpi for one in done for figure, kpi in one.kpis.items() if figure[1] == revision]
        assert sum(one.count for one in sums) == len(followed)
        assert sum(one.total for one in sums) == sum(followed)
        assert sum(one.squares for one in sums) == sum(value * value for value in followed)


@pytest.mark.slow
@given(commits())
def test_sequence_numbers_have_no_gaps(history):
    done, _, last = taken_in(history)
    rows = [one.predictions + one.labels + one.events for one in done]
    numbers = [number for commit in rows for number, _ in commit]
    corrected = sum(len(one.corrections) for one in done)
    assert len(set(numbers)) == len(numbers) == last - corrected
