from functools import partial

import pytest
from sluice_core.types import Arm, GateQuery, Pairs, Window
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.ledger import LedgerEvidence
from support.ledger.rows import answered, truth
from support.messages import assert_message


@pytest.fixture
def ledger(tmp_path):
    with SqliteLedger(tmp_path / "ledger.db") as opened:
        yield opened


@pytest.fixture
def source(ledger, tmp_path):
    evidence = LedgerEvidence(partial(SqliteLedger, tmp_path / "ledger.db"))
    yield evidence
    evidence.close()


def ask(source: LedgerEvidence, cursor: str = "", comparison: str = "Paired") -> Window:
    question = GateQuery(
        gate="accuracy",
        metric="Accuracy",
        comparison=comparison,
        stable="churn-a",
        candidate="churn-b",
        cursor=cursor,
    )
    (window,) = source.windows("churn", (question,))
    return window


def both_answer(ledger: SqliteLedger, request: str, stable: str, candidate: str) -> None:
    ledger.append_predictions([answered(request, said=stable)])
    ledger.append_predictions([answered(request, by="churn-b", said=candidate)])


def test_pairs_are_counted_from_the_first_query(ledger, source):
    both_answer(ledger, "of an earlier attempt", "1", "0")
    ledger.append_labels([truth("of an earlier attempt")])
    both_answer(ledger, "r1", "1", "0")
    first = ask(source)
    ledger.append_labels([truth("r1")])
    second = ask(source, first.cursor)

    assert first.pairs == Pairs(worse=0, same=0, better=0, unlabelled=1)
    assert second.pairs == Pairs(worse=1, same=0, better=0, unlabelled=0)
    assert ask(source, second.cursor).pairs == Pairs(worse=0, same=0, better=0)


def test_arms_count_labelled_predictions_with_a_cursor_each(ledger, source):
    first = ask(source, comparison="Relative")
    both_answer(ledger, "r1", "1", "0")
    ledger.append_labels([truth("r1")])
    second = ask(source, first.cursor, comparison="Relative")

    assert second.stable == Arm(total=1, bad=0)
    assert second.candidate == Arm(total=1, bad=1)
    assert ask(source, second.cursor, comparison="Relative").stable == Arm(total=0, bad=0)


def test_a_replaced_ledger_is_counted_from_the_start(ledger, source):
    both_answer(ledger, "r1", "1", "0")
    ledger.append_labels([truth("r1")])
    assert ask(source, cursor="5000").pairs == Pairs(worse=1, same=0, better=0)


def test_an_unavailable_ledger_is_an_error_that_keeps_the_cursor_and_is_reopened(tmp_path):
    folder = tmp_path / "away"
    folder.write_text("a file where the folder should be")
    source = LedgerEvidence(partial(SqliteLedger, folder / "ledger.db"))
    window = ask(source, cursor="7")
    assert_message(window.error, "ledger.db", mask=[r"(?<=\()[\d.,]+"])
    assert window.cursor == "7"

    folder.unlink()
    assert ask(source).error == ""
    source.close()


def test_pairs_where_both_predictions_are_wrong_are_reported(ledger, source):
    cursor = ask(source).cursor
    for request, candidate in (("r1", "1"), ("r2", "0"), ("r3", "1")):
        both_answer(ledger, request, "1", candidate)
    ledger.append_labels([truth("r1", "7"), truth("r2", "7"), truth("r3", "True")])
    assert ask(source, cursor).pairs == Pairs(worse=0, same=3, better=0, both_wrong=2)
