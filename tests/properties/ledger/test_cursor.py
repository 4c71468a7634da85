"""Windows sum to the result of a single query, for any order of arrivals and queries."""

import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.records import Label, Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from support.conditions import count_if
from support.ledger.outcomes import arm_outcomes, paired_outcomes
from support.ledger.rows import answered, truth
from support.ledger.world import FullLedger, new_database

STABLE, CANDIDATE = "churn-a", "churn-b"
LOOK = "look"
REOPEN = "reopen"
OUTCOME = st.sampled_from(["0", "1", None])


@st.composite
def histories(draw: st.DrawFn) -> list[Prediction | Label | str]:
    """Arrivals in any order, some duplicated, with queries and restarts in between."""
    arrivals: list[Prediction | Label | str] = []
    for number in range(draw(st.integers(0, 8))):
        request = f"r{number}"
        said = {by: draw(OUTCOME) for by in (STABLE, CANDIDATE, "churn-c")}
        arrivals.extend(answered(request, by, text) for by, text in said.items() if text)
        if label := draw(OUTCOME):
            arrivals.append(truth(request, label))
    repeated = draw(st.lists(st.sampled_from(arrivals), max_size=5)) if arrivals else []
    looks = draw(st.lists(st.sampled_from([LOOK, REOPEN]), max_size=8))
    return draw(st.permutations([*arrivals, *repeated, *looks]))


def expected(history: list[Prediction | Label | str]) -> tuple[int, int, int, int]:
    """Compute the counts directly from the definitions."""
    said = {(p.request_id, p.revision): p.prediction for p in history if isinstance(p, Prediction)}
    labels = {one.request_id: one.label for one in history if isinstance(one, Label)}
    both = [r for r, by in said if by == STABLE and (r, CANDIDATE) in said]
    known = [
        (said[r, STABLE] == labels[r], said[r, CANDIDATE] == labels[r]) for r in both if r in labels
    ]
    worse, better = known.count((True, False)), known.count((False, True))
    return worse, len(known) - worse - better, better, len(both) - len(known)


def replayed(history: list[Prediction | Label | str], open_: Callable[[], FullLedger]) -> None:
    """Run the history, and compare the summed windows with a single query and the definition."""
    ledger = open_()
    totals = [0, 0, 0]
    answers = [0, 0]
    cursor = arm_cursor = waiting = 0
    for event in [*history, LOOK]:
        if event == REOPEN:
            ledger.close()
            ledger = open_()
        elif isinstance(event, Prediction):
            ledger.append_predictions([event])
        elif isinstance(event, Label):
            ledger.append_labels([event])
        else:
            seen = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, cursor)
            totals = [totals[0] + seen.worse, totals[1] + seen.same, totals[2] + seen.better]
            arm = arm_outcomes(ledger, "churn", CANDIDATE, arm_cursor)
            answers = [answers[0] + arm.total, answers[1] + arm.wrong]
            cursor, arm_cursor, waiting = seen.cursor, arm.cursor, seen.unlabelled
    whole = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0)
    whole_arm = arm_outcomes(ledger, "churn", CANDIDATE, 0)
    ledger.close()

    count_if("labelled", any(totals))
    assert (*totals, waiting) == expected(history)
    assert (whole.worse, whole.same, whole.better, whole.unlabelled) == expected(history)
    assert answers == [whole_arm.total, whole_arm.wrong]


@pytest.mark.at_least(labelled=20)
@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(histories())
def test_windows_sum_to_a_single_final_query(history):
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "ledger.db"
        replayed(history, lambda: SqliteLedger(path))


@pytest.mark.at_least(labelled=3)
@pytest.mark.integration
@settings(max_examples=15, deadline=None, derandomize=True)
@given(histories())
def test_windows_add_up_on_postgresql_as_well(history):
    url = new_database()
    replayed(history, lambda: PostgresLedger(url))
