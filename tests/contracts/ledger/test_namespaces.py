"""Namespaces share nothing, and clients without a namespace keep working."""

from dataclasses import asdict, replace
from datetime import UTC, datetime, timedelta

import pytest
from sluice_ledger.batch import RecordBatch
from sluice_ledger.blocks import BlockLedger, PredictionBlock, expand_blocks
from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.records import Target
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.outcomes import arm_outcomes, kpi_outcomes, paired_outcomes
from support.ledger.queries import build_queries
from support.ledger.rows import (
    answered,
    document_key,
    happened,
    queued,
    reviewed,
    summarized,
    truth,
)
from support.ledger.world import new_database

STABLE, CANDIDATE = "churn-a", "churn-b"


@pytest.fixture
def shop(ledger):
    return ledger.in_namespace("shop")


@pytest.fixture
def bank(ledger):
    return ledger.in_namespace("bank")


def predict(ledger, *requests, said="1", **other):
    both = ((STABLE, "1"), (CANDIDATE, said))
    return ledger.append_predictions(
        answered(one, by, value, **other) for one in requests for by, value in both
    )


def count_pairs(ledger, cursor=0, deployment="churn"):
    found = paired_outcomes(ledger, deployment, STABLE, CANDIDATE, cursor)
    return found.worse, found.same, found.better, found.unlabelled


def query_all(ledger):
    positions = dict.fromkeys(("cursor", "tick", "ticks"))
    return [asdict(ledger.query(one)) | positions for one in build_queries()]


@pytest.mark.parametrize("labels_first", [False, True])
def test_equal_names_and_ids_in_another_namespace_change_no_result(world, shop, bank, labels_first):
    def fill(ledger, said, value):
        tags = {"subject": "ann", "segments": {f"{CANDIDATE}/town": "Ulm"}}
        steps = [
            lambda: predict(ledger, "r1", "r2", said=said, **tags) == 4,
            lambda: ledger.append_labels([truth("r1", said)]) == 1,
            lambda: ledger.append_events([happened("e", "r1", value)]) == 1,
        ]
        assert all(step() for step in (steps[::-1] if labels_first else steps))
        world.clock.turn(60)

    fill(shop, "1", 2.0)
    alone = query_all(shop)
    fill(bank, "0", 5.0)
    assert query_all(shop) == alone
    assert (count_pairs(shop), count_pairs(bank)) == ((0, 1, 0, 1), (0, 0, 1, 1))
    assert kpi_outcomes(bank, "churn", CANDIDATE, "purchase", 0).total == 5
    assert [one.label for one in bank.read_labelled("churn", STABLE, 0).answers] == ["0"]
    assert set(asdict(bank.conflicts()).values()) == {0}


def test_an_early_label_is_not_joined_to_a_prediction_of_another_namespace(shop, bank):
    bank.append_labels([truth("r", "0")])
    predict(shop, "r")
    assert count_pairs(shop) == (0, 0, 0, 1)
    predict(bank, "r", said="0", deployment="fraud")
    assert count_pairs(bank, deployment="fraud") == (0, 0, 1, 0)


def test_retries_conflicts_and_corrections_use_the_ids_that_the_client_sent(shop, bank):
    for one in (shop, bank):
        predict(one, "r")
        one.append_labels([truth("r")])
    assert predict(bank, "r") == 0
    (conflict,) = bank.take_labels([truth("r", "0")]).contradictions
    assert (conflict.request_id, conflict.kept) == ("r", "1")
    assert bank.take_labels([truth("r", "0", correction=True)]).corrected == 1
    assert [arm_outcomes(one, "churn", STABLE, 0).wrong for one in (shop, bank)] == [0, 1]
    predict(shop, "only-shop")
    (refusal,) = bank.take_labels([truth("only-shop")], answered_only=True).refused
    assert (refusal.code, "'only-shop'" in refusal.reason) == ("UnknownRequestId", True)


def test_each_namespace_has_its_own_classes(shop, bank):
    for one, classes in ((shop, ("0", "1")), (bank, ("1", "7"))):
        one.declare_targets([Target(deployment="churn", revision=STABLE, classes=classes)])
        one.append_predictions([answered("r")])
    assert [one.take_labels([truth("r", "7")]).unpredicted for one in (shop, bank)] == [("7",), ()]


def test_each_namespace_has_its_own_monitoring_data(shop, bank):
    key = document_key("reference")
    for one, name in ((shop, "shop"), (bank, "bank")):
        assert one.read_activity([("churn", STABLE)]) == {STABLE: 0}
        assert one.append_summaries([summarized("s", body=name)]) == 1
        assert one.put_document(key, f'"{name}"', 0) == 1
        assert one.append_reviews([queued("r")]) == 1
    bank.append_labels([reviewed("r", "0")])
    shop.delete_document(key)
    assert (shop.get_document(key), bank.get_document(key).body) == (None, '"bank"')
    assert bank.read_summaries("churn", STABLE, 0).bodies == ("bank",)
    assert shop.read_reviews("churn", 0, labelled=False).rows == (queued("r"),)
    labelled = replace(queued("r"), label="0", labelled_by="ann")
    assert bank.read_reviews("churn", 0, labelled=True).rows == (labelled,)


def test_a_rollout_continues_while_its_clients_are_upgraded_one_by_one(ledger, shop, bank):
    predict(ledger, "before", "late")
    ledger.append_labels([truth("before")])
    cursor = paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).cursor
    assert count_pairs(shop) == (0, 1, 0, 1)
    predict(bank, "late", said="0")
    ledger.append_predictions([answered("mixed", STABLE)])
    shop.append_predictions([answered("mixed", CANDIDATE, "0")])
    assert predict(shop, "before") == 0, "a spool that is shipped again"
    shop.append_labels([truth("late")])
    ledger.append_labels([truth("mixed")])
    assert count_pairs(shop, cursor) == count_pairs(ledger, cursor) == (1, 1, 0, 0)
    assert count_pairs(bank) == (0, 0, 0, 1)


def test_a_large_request_without_a_namespace_belongs_to_its_deployments_owner(ledger, shop, bank):
    count_pairs(shop)
    rows = {"first_row": 0, "predictions": ["1"] * 100, "confidences": None, "mirrored": False}
    block = PredictionBlock(request_id="r", deployment="churn", revision=STABLE, at=1.0, **rows)
    if isinstance(ledger, BlockLedger):
        ledger.append_blocks([block])
    else:
        ledger.append_predictions(expand_blocks([block]))
    assert bank.take_labels([truth("r")]).unanswered == 1


def test_labels_without_a_namespace_are_rejected_only_if_their_id_is_ambiguous(ledger, shop, bank):
    predict(shop, "both", "in-shop")
    predict(bank, "both", "in-bank")
    taken = ledger.take_labels([truth("in-shop"), truth("both"), truth("in-bank")])
    assert (taken.new, taken.unanswered) == (2, 0)
    assert [(one.index, one.code) for one in taken.refused] == [(1, "AmbiguousRequestId")]
    assert ledger.take_events([happened("e", "both")]).refused[0].code == "AmbiguousRequestId"
    assert count_pairs(shop) == count_pairs(bank) == (0, 1, 0, 1)


def test_reading_reviews_before_the_first_deployment_reserves_no_name(ledger, shop, bank):
    assert bank.read_reviews("churn", 0, labelled=True).rows == ()
    predict(shop, "r")
    assert count_pairs(ledger) == (0, 0, 0, 1)


def test_an_invalid_namespace_is_rejected(ledger):
    with pytest.raises(LedgerError) as error:
        ledger.in_namespace("Shop/1")
    assert error.value.code == "InvalidNamespace"


def test_batches_of_several_namespaces_in_one_commit_are_kept_apart(tmp_path):
    predicted, labelled = (
        RecordBatch(predictions=(answered("r"),)),
        RecordBatch(labels=(truth("r"),)),
    )
    batches = [labelled, *(replace(predicted, namespace=one) for one in ("shop", "bank"))]
    with SqliteLedger(tmp_path / "db") as ledger:
        results = ledger.append([*batches, replace(labelled, namespace="bank")])
        counts = [
            arm_outcomes(ledger.in_namespace(one), "churn", STABLE, 0) for one in ("shop", "bank")
        ]
    assert [(one.new, len(one.refused)) for one in results] == [(0, 1), (1, 0), (1, 0), (1, 0)]
    assert [one.total for one in counts] == [0, 1]


@pytest.mark.integration
def test_an_erased_request_id_stays_erased_only_in_its_namespace():
    with PostgresLedger(new_database()) as ledger:
        shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
        predict(shop, "r", "s", subject="ann")
        predict(bank, "s", subject="bob")
        assert [ledger.erase(one).predictions for one in ("ann", "bob")] == [4, 2]
        assert (predict(shop, "r", "s"), predict(bank, "s"), predict(bank, "r")) == (0, 0, 2)


@pytest.mark.integration
def test_ids_stay_apart_when_some_of_their_records_have_expired():
    today = [datetime.now(UTC).date()]
    with PostgresLedger(new_database(), lambda: today[0]) as ledger:
        shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
        predict(shop, "labelled", "reviewed")
        bank.append_reviews([queued("reviewed")])
        bank.append_labels([reviewed("reviewed")])
        today[0] += timedelta(days=2)
        shop.append_labels([truth("labelled")])
        assert ledger.maintain_partitions(1)
        predict(bank, "labelled")
        assert count_pairs(bank) == (0, 0, 0, 1)
        assert bank.take_labels([reviewed("reviewed", "0", correction=True)]).corrected == 1
