"""A ledger that accepts blocks stores the rows that they contain."""

import pytest
from sluice_ledger.blocks import PredictionBlock, expand_blocks
from sluice_ledger.errors import RefusedError
from sluice_ledger.records import Score, ScoreBins
from support.ledger.outcomes import binned_scores, predicted_classes
from support.ledger.rows import truth
from support.ledger.world import service_world, sqlite_world
from support.tiers import integration

ODD = 'a "b", \\ 注\n😀'


@pytest.fixture(params=[sqlite_world, integration(service_world)], ids=["sqlite", "service"])
def world(request, tmp_path):
    with request.param(tmp_path) as made:
        yield made


def block(request_id, predictions, confidences, first_row=0):
    return PredictionBlock(
        request_id=request_id,
        first_row=first_row,
        deployment="churn",
        revision="a",
        predictions=predictions,
        confidences=confidences,
        mirrored=False,
        at=1.7e9,
    )


def test_blocks_are_stored_as_their_rows(ledger):
    blocks = [
        block('"注\\', ["1", ODD, "1"] * 100, [1e-7, 0.1 + 0.2, 1.0] * 100, first_row=5),
        block("bare", ["0"], None),
    ]
    assert ledger.append_blocks(blocks) == 301
    assert predicted_classes(ledger, "churn", "a", 0).counts == (("1", 200), (ODD, 100), ("0", 1))
    bins = ScoreBins(score=Score.CONFIDENCE, edges=(0.2, 0.5))
    found = binned_scores(ledger, "churn", "a", bins, 0)
    assert (found.counts, found.rest) == ((100, 100, 100), 1)

    ledger.append_labels([truth('"注\\', "1", row=6)])
    (answer,) = ledger.read_labelled("churn", "a", 0).answers
    assert (answer.prediction, answer.confidence) == (ODD, 0.1 + 0.2)
    assert ledger.append_predictions(expand_blocks(blocks)) == 0
    assert ledger.conflicts().predictions == 0


def test_an_invalid_row_is_reported_and_the_rest_of_its_block_is_stored(ledger):
    with pytest.raises(RefusedError) as error:
        ledger.append_blocks([block("r", ["1"] * 99 + ["\x00"], None)])
    assert error.value.count == 1
    assert predicted_classes(ledger, "churn", "a", 0).counts == (("1", 99),)
