"""A batch is stored like single predictions, and the log returns each of them once."""

from dataclasses import asdict, astuple, replace

import pytest
from sluice_ledger.blocks import BlockLedger, PredictionBlock, expand_blocks
from sluice_ledger.monitoring import PAGE_ROWS
from sluice_ledger.queries import CohortOutcomesQuery, RequestQuery
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.outcomes import kpi_outcomes
from support.ledger.rows import answered, happened, truth

ODD = '注"},{"request_id":"\\\n😀'


def read_log(ledger, cursor=0):
    """Return the fields that a logged prediction shares with a written one, and the next cursor."""
    rows, has_more = [], True
    while has_more:
        page = ledger.read_predictions("churn", cursor)
        rows += [asdict(one) for one in page.predictions]
        cursor, has_more = page.cursor, page.has_more
    numbers = [one.pop("sequence") for one in rows]
    assert numbers == sorted(set(numbers))
    return rows, cursor


def as_logged(predictions):
    hidden = ("deployment", "subject", "row_subject")
    return [{k: v for k, v in asdict(one).items() if k not in hidden} for one in predictions]


def test_the_log_has_each_prediction_once_with_all_its_fields(ledger):
    first = [
        answered(ODD, said=ODD, confidence=0.1 + 0.2, segments={"churn-a/town": ODD}),
        answered(ODD, "churn-b", confidence=None, mirrored=True, subject="ann"),
        *(answered(f"r{number}", row=number % 3) for number in range(PAGE_ROWS)),
    ]
    assert ledger.append_predictions([answered("other", deployment="fraud"), *first]) == 2003
    rows, cursor = read_log(ledger)
    assert rows == as_logged(first)

    assert ledger.append_predictions([*first[:9], answered("new"), answered("new")]) == 1
    assert read_log(ledger, cursor)[0] == as_logged([answered("new")])


def test_the_log_has_only_the_predictions_of_its_namespace(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    shop.append_predictions([answered("r1", said="1")])
    bank.append_predictions([answered("r1", said="0")])
    assert read_log(shop)[0] == as_logged([answered("r1", said="1")])
    assert read_log(bank)[0] == as_logged([answered("r1", said="0")])


def test_a_batch_joins_earlier_and_later_labels_and_events(world, ledger):
    ledger.append_labels([truth("early", "0")])
    ledger.append_events([happened("e1", "bought")])
    names = ("early", "bought", "late", "alone")
    ledger.append_predictions([answered(one, subject="ann") for one in names])
    ledger.append_labels([truth("late")])
    world.clock.turn(100)

    due = CohortOutcomesQuery(deployment="churn", revision="churn-a", maturity_seconds=60, cursor=0)
    found = ledger.query(due)
    assert (found.matured, found.labelled, found.wrong) == (4, 2, 1)
    assert ledger.query(replace(due, users_since=0)).matured == 1
    assert kpi_outcomes(ledger, "churn", "churn-a", "purchase", 0).count == 1


def test_a_packed_block_is_logged_once_even_if_it_is_unpacked_between_pages(tmp_path):
    size = PAGE_ROWS + 100
    block = PredictionBlock(
        request_id="large",
        first_row=5,
        deployment="churn",
        revision="churn-a",
        predictions=[str(row) for row in range(size)],
        confidences=[row / size for row in range(size)],
        mirrored=False,
        at=1.0,
        segments={"churn-a/town": [str(row % 3) for row in range(size)]},
    )
    expected = as_logged([*expand_blocks([block]), answered("after")])
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        ledger.append_blocks([block])
        ledger.append_predictions([answered("after")])
        assert read_log(ledger)[0] == expected
        cursor = ledger.read_predictions("churn", 0).cursor
        ledger.append_labels([truth("large", row=PAGE_ROWS)])
        assert read_log(ledger, cursor)[0] == expected[PAGE_ROWS:]
        assert find_parts(ledger, "large") == [("churn-a", False, size, 1.0)]


def find_parts(ledger, request, deployment="churn"):
    found = ledger.query(RequestQuery(deployment=deployment, request=request))
    return [astuple(one)[:4] for one in found.parts]


def test_a_request_is_found_with_each_revision_that_handled_it(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    shop.append_predictions([answered("r1", row=0), answered("r1", row=1, at=1001.0)])
    shop.append_predictions([answered("r1", "churn-0", mirrored=True), answered("r2")])
    bank.append_predictions([answered("r1", "churn-c")])
    assert find_parts(shop, "r1") == [("churn-a", False, 2, 1000.0), ("churn-0", True, 1, 1000.0)]
    assert find_parts(bank, "r1") == [("churn-c", False, 1, 1000.0)]
    assert find_parts(bank, "r2") == find_parts(shop, "r1", "fraud") == []


@pytest.mark.parametrize("repeats", [1, 200])
def test_a_request_shows_which_values_replaced_its_predictions(ledger, repeats):
    tags = ["=0", "", "=9.5", "=0"] * repeats
    block = PredictionBlock(
        request_id="r1",
        first_row=0,
        deployment="churn",
        revision="churn-a",
        predictions=["11"] * len(tags),
        confidences=None,
        mirrored=False,
        at=1000.0,
        segments={"(replaced)": tags},
    )
    if isinstance(ledger, BlockLedger):
        ledger.append_blocks([block])
    else:
        ledger.append_predictions(list(expand_blocks([block])))
    (part,) = ledger.query(RequestQuery(deployment="churn", request="r1")).parts
    assert (part.rows, part.replaced) == (len(tags), {"0": 2 * repeats, "9.5": repeats})
