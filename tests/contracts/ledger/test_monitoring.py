"""`MonitoringStore` in each ledger implementation."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest
from sluice_ledger.aggregate.commit_rows import CORRECTED
from sluice_ledger.errors import RefusedError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import (
    MAX_BODY_BYTES,
    MAX_INPUTS_BYTES,
    MAX_WAITING_REVIEWS,
    PAGE_BYTES,
    PAGE_ROWS,
    Document,
    LabelledAnswer,
    LabelledPage,
    ReviewReason,
    SummaryPage,
)
from sluice_ledger.records import Target
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered, document_key, queued, reviewed, summarized, truth

STABLE, CANDIDATE = "churn-a", "churn-b"
STATE = document_key("state", "shop/ü &x")


def declare(ledger: Ledger, *classes: str, by: str = STABLE) -> None:
    ledger.declare_targets([Target(deployment="churn", revision=by, classes=classes)])


def read_labels(ledger: Ledger, cursor: int = 0, by: str = STABLE) -> list[str]:
    return [one.label for one in ledger.read_labelled("churn", by, cursor).answers]


def read_waiting(ledger: Ledger) -> list[str]:
    return [one.request_id for one in ledger.read_reviews("churn", 0, labelled=False).rows]


def test_each_summary_is_read_once_in_the_order_of_arrival(ledger):
    assert (
        ledger.append_summaries([summarized(n) for n in "bab"] + [summarized("x", CANDIDATE)]) == 3
    )
    first = ledger.read_summaries("churn", STABLE, 0)
    assert ledger.append_summaries([summarized("a"), summarized("c")]) == 1
    second = ledger.read_summaries("churn", STABLE, first.cursor)
    assert (first.bodies, second.bodies) == (("b", "a"), ("c",))
    assert ledger.read_summaries("churn", STABLE, second.cursor) == SummaryPage(
        bodies=(), cursor=second.cursor
    )
    assert ledger.read_summaries("other", STABLE, 0).bodies == ()


def test_a_long_summary_has_a_page_to_itself(ledger):
    long = json.dumps("x" * PAGE_BYTES)
    ledger.append_summaries([summarized("a"), summarized("b", body=long), summarized("c")])
    pages = [ledger.read_summaries("churn", STABLE, 0)]
    while pages[-1].has_more:
        pages.append(ledger.read_summaries("churn", STABLE, pages[-1].cursor))
    assert [page.bodies for page in pages] == [("a",), (long,), ("c",)]


def test_an_unstorable_record_is_rejected_and_blocks_nothing(ledger):
    bodies = ["\x00", "\ud800", "x" * (MAX_BODY_BYTES + 1)]
    inputs = ["[1]", "{", "[" * 5000, json.dumps({"a": "x" * MAX_INPUTS_BYTES})]
    rows = [queued("r", row=-1), queued("r", reason="odd"), queued("r", label="1")]
    for append, bad, good in (
        (ledger.append_summaries, [summarized("s", body=one) for one in bodies], summarized("s")),
        (ledger.append_reviews, rows + [queued("r", inputs=one) for one in inputs], queued("r")),
        (ledger.append_labels, [reviewed("r", by="\x00"), reviewed("r", by="x" * 257)], truth("r")),
    ):
        with pytest.raises(RefusedError) as error:
            append([*bad, good])
        assert sorted(one.index for one in error.value.refusals) == list(range(len(bad)))
        assert append([good]) == 0
    for body in bodies:
        with pytest.raises(RefusedError, match=r"\bstate\b.*\bbody\b"):
            ledger.put_document(STATE, body)


def test_a_reader_sees_everything_once_with_concurrent_writers(world, ledger):
    def write(writer: int) -> None:
        with closing(world.open()) as own:
            for number in range(writer, 24, 3):
                name = str(number)
                both = [summarized(name), summarized(name, CANDIDATE)]
                own.append_summaries(reversed(both) if number % 2 else both)
                own.append_labels([truth(str(23 - number))])
                own.append_predictions([answered(name, said=name)])
                own.append_reviews([queued(name)])

    summaries, labelled = [SummaryPage(bodies=(), cursor=0)], [LabelledPage(answers=(), cursor=0)]
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, one) for one in range(3)]
        is_done = False
        while not is_done:
            is_done = all(one.done() for one in writers)
            summaries.append(ledger.read_summaries("churn", STABLE, summaries[-1].cursor))
            labelled.append(ledger.read_labelled("churn", STABLE, labelled[-1].cursor))
    assert [one.exception() for one in writers] == [None] * 3
    assert sorted(int(body) for page in summaries for body in page.bodies) == list(range(24))
    assert sorted(int(one.prediction) for page in labelled for one in page.answers) == list(
        range(24)
    )
    assert len(ledger.read_reviews("churn", 0, labelled=True).rows) == 24


def test_activity_changes_with_each_summary_and_labelled_prediction_of_the_revision(ledger):
    asked = [("churn", STABLE), ("churn", CANDIDATE)]
    ledger.append_predictions([answered("r"), answered("r", CANDIDATE, mirrored=True)])
    ledger.append_labels([truth("early")])
    seen = [ledger.read_activity(asked)]
    for append, record in (
        (ledger.append_summaries, summarized("a")),
        (ledger.append_labels, truth("r")),
        (ledger.append_summaries, summarized("b")),
        (ledger.append_predictions, answered("early")),
    ):
        append([record])
        seen.append(ledger.read_activity(asked))
    assert len({one[STABLE] for one in seen}) == 5
    assert {one[CANDIDATE] for one in seen} == {0}
    many = ledger.read_activity([*(("a", str(n)) for n in range(20_000)), *asked])
    assert (len(many), many[STABLE]) == (20_002, seen[-1][STABLE])
    assert ledger.read_activity([]) == {}


def test_a_served_prediction_is_read_once_it_and_its_label_have_arrived(ledger):
    ledger.append_labels([truth("early", "0"), truth("copy")])
    ledger.append_predictions(
        [answered("late", at=5.5), answered("late", CANDIDATE, mirrored=True)]
    )
    ledger.append_predictions([answered("early", confidence=None), answered("copy", mirrored=True)])
    first = ledger.read_labelled("churn", STABLE, 0)
    ledger.append_labels([truth("late"), truth("early", "0")])
    second = ledger.read_labelled("churn", STABLE, first.cursor)
    assert first.answers == (
        LabelledAnswer(prediction="1", confidence=None, label="0", at=1000.0, key=("r", 0)),
    )
    assert second.answers == (
        LabelledAnswer(prediction="1", confidence=0.9, label="1", at=5.5, key=("r", 0)),
    )
    assert read_labels(ledger, by=CANDIDATE) == []


def test_labelled_rows_share_a_group_with_their_subject_or_else_their_user(ledger):
    people = [f"person {number}" for number in range(20)]
    whose = [
        *({"subject": one} for one in people),
        *({"subject": "service", "row_subject": one} for one in people),
        {},
    ]
    ledger.append_predictions(answered(f"r{at}", **one) for at, one in enumerate(whose))
    ledger.append_labels(truth(f"r{at}") for at in range(len(whose)))
    *groups, unnamed = (one.group for one in ledger.read_labelled("churn", STABLE, 0).answers)
    assert groups[:20] == groups[20:]
    assert (len(set(groups)) > 5, min(groups) > 0, unnamed) == (True, True, 0)


@pytest.mark.slow
def test_a_page_may_end_within_a_commit(ledger):
    rows = range(PAGE_ROWS + 1)
    ledger.append_labels([truth("r", row=row) for row in rows])
    ledger.append_predictions([answered("r", row=row, at=float(row)) for row in rows])
    ledger.append_reviews([queued("r", row=row) for row in rows])
    first = ledger.read_labelled("churn", STABLE, 0)
    second = ledger.read_labelled("churn", STABLE, first.cursor)
    head = ledger.read_reviews("churn", 0, labelled=True)
    tail = ledger.read_reviews("churn", head.cursor, labelled=True)
    assert [page.has_more for page in (first, second, head, tail)] == [True, False, True, False]
    assert [one.at for one in first.answers + second.answers] == list(rows)
    assert [one.row for one in head.rows + tail.rows] == list(rows)


def test_labels_are_normalized_like_predictions_and_match_the_gates_error_count(ledger):
    declare(ledger, "0", "1")
    declare(ledger, by="numbers")
    for by, said, labels, spelled in (
        (STABLE, "1", ["yes", "0.0", "Nein"], ["1", "0", "0"]),
        ("undeclared", "1", ["yes", "0.0", "Nein"], ["1", "0", "0"]),
        ("numbers", "12.5", ["12,50", "3,5", " 7"], ["12.5", "3.5", "7"]),
    ):
        ledger.append_predictions([answered(by, by, said, row) for row in range(3)])
        ledger.append_labels([truth(by, label, row) for row, label in enumerate(labels)])
        assert read_labels(ledger, by=by) == spelled
        assert arm_outcomes(ledger, "churn", by, 0).wrong == 2


def test_a_correction_reaches_only_readers_that_have_not_passed_the_prediction(ledger):
    ledger.append_predictions([answered("r"), answered("s")])
    ledger.append_labels([truth("r"), truth("s"), truth("s", "2", correction=True)])
    cursor = ledger.read_labelled("churn", STABLE, 0).cursor
    ledger.append_labels([truth("r", "0", correction=True)])
    assert (read_labels(ledger, cursor), read_labels(ledger)) == ([], ["0", "2"])


def test_a_document_version_increases_when_its_body_changes(ledger):
    writes = [("a", 1), ("a", 0), ("b", 0), ("a", None), ("a", 1), ("b", 1), ("c", 1), ("ü", None)]
    assert [ledger.put_document(STATE, *one) for one in writes] == [None, 1, None, 1, 1, 2, None, 3]
    assert ledger.get_document(STATE) == Document(body="ü", version=3)
    other = document_key("reference", STATE.name)
    assert ledger.put_document(other, '"' * MAX_BODY_BYTES) == 1
    ledger.delete_document(STATE)
    ledger.delete_document(STATE)
    assert ledger.get_document(STATE) is None
    assert len(ledger.get_document(other).body) == MAX_BODY_BYTES


def test_one_of_several_writers_of_the_same_version_wins(ledger):
    with ThreadPoolExecutor(4) as pool:
        for version in range(4):
            bodies = [f"{version}.{writer}" for writer in range(4)]
            written = list(pool.map(ledger.put_document, [STATE] * 4, bodies, [version] * 4))
            assert written.count(None) == 3
            assert ledger.get_document(STATE).body == bodies[written.index(version + 1)]


def test_a_review_row_has_the_label_that_gates_count(ledger):
    declare(ledger, "0", "1")
    rows = [queued("a"), queued("b", reason=ReviewReason.RANDOM), queued("c", confidence=None)]
    ledger.append_predictions([answered(one) for one in "abcde"])
    ledger.append_labels([reviewed("a", "no")])
    assert ledger.append_reviews([*rows, queued("d"), queued("d")]) == 4
    ledger.append_labels([truth("b"), reviewed("c"), truth("e"), reviewed("a", "1", "eve")])
    ledger.append_labels([reviewed("c", "0", "bob", correction=True)])
    assert ledger.read_reviews("churn", 0, labelled=True).rows == (
        replace(rows[0], label="0", labelled_by="ann"),
        replace(rows[1], label="1"),
        replace(rows[2], label="0", labelled_by="bob"),
    )
    assert read_waiting(ledger) == ["d"]
    assert ledger.read_reviews("other", 0, labelled=True).rows == ()
    assert arm_outcomes(ledger, "churn", STABLE, 0).wrong == 2
    answers = ledger.read_labelled("churn", STABLE, 0).answers
    assert [one.is_selected for one in answers] == [True, False, True, False]


def test_a_row_waits_again_if_its_early_label_is_not_a_class(ledger):
    declare(ledger, "0", "1")
    ledger.append_reviews([queued("r")])
    ledger.append_labels([reviewed("r", "maybe")])
    ledger.append_predictions([answered("r")])
    assert (read_waiting(ledger), read_labels(ledger)) == (["r"], [])


def test_the_oldest_waiting_rows_of_a_reason_are_evicted_and_return_only_with_a_label(ledger):
    ledger.append_reviews([queued("kept"), queued("random", reason=ReviewReason.RANDOM)])
    ledger.append_labels([truth("kept")])
    names = [str(number) for number in range(MAX_WAITING_REVIEWS + 2)]
    ledger.append_reviews(map(queued, names))
    assert ledger.append_reviews([queued("0")]) == 0
    assert read_waiting(ledger) == ["random", *names[2:]]
    ledger.append_predictions([answered("0"), answered("1")])
    ledger.append_labels([reviewed("0"), truth("1")])
    assert ledger.read_reviews("churn", 0, labelled=True).rows == (queued("kept", label="1"),)
    answers = ledger.read_labelled("churn", STABLE, 0).answers
    assert [one.is_selected for one in answers] == [True, False]
    assert ledger.append_reviews([queued("0"), queued("0"), queued("kept", inputs="{}")]) == 1
    assert ledger.read_reviews("churn", 0, labelled=True).rows == (
        queued("kept", label="1"),
        queued("0", label="1", labelled_by="ann"),
    )


def test_a_correction_is_activity_that_a_reader_can_tell_from_new_labels(ledger):
    prediction = answered("r")
    asked = [(prediction.deployment, name) for name in (STABLE, STABLE + CORRECTED)]
    ledger.append_predictions([prediction])
    ledger.append_labels([truth("r", "0")])
    before = ledger.read_activity(asked)
    ledger.append_labels([replace(truth("r", "1"), correction=True)])
    after = ledger.read_activity(asked)
    assert before[STABLE + CORRECTED] == 0
    assert all(after[name] > before[name] for _, name in asked)
