"""What retention and erasure delete, and what they keep."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from sluice_ledger.batch import RecordBatch, RequestSubject, sha256_digest
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.queries import SkewOutcomesQuery
from sluice_ledger.served_rows import RowCheck, SkewVerdict, digest_entity
from sluice_ledger.sql_monitoring import EXPIRED_AT_ONCE
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.inputs import record_inputs
from support.ledger.rows import answered, document_key, queued, reviewed, served, summarized, truth
from support.ledger.world import Hands, new_database
from support.tiers import integration

DAY_SECONDS = 86_400
STABLE = "churn-a"


@pytest.fixture
def clock() -> Hands:
    return Hands()


@pytest.fixture
def postgres(clock: Hands) -> Iterator[PostgresLedger]:
    with PostgresLedger(
        new_database(), lambda: datetime.fromtimestamp(clock.now, UTC).date(), clock
    ) as ledger:
        yield ledger


@pytest.fixture
def sqlite(clock: Hands, tmp_path: Path) -> Iterator[SqliteLedger]:
    with SqliteLedger(tmp_path / "ledger.db", clock) as ledger:
        yield ledger


@pytest.fixture(params=["sqlite", integration("postgres")])
def store(request):
    return request.getfixturevalue(request.param)


def pass_days(store: SqliteLedger | PostgresLedger, clock: Hands, days: int) -> None:
    clock.turn(days * DAY_SECONDS)
    if isinstance(store, PostgresLedger):
        store.maintain_partitions(30)
    else:
        store.append_summaries([summarized(str(clock.now), "another")])


def name_subject(ledger: PostgresLedger, subject: str, request: str) -> None:
    about = RequestSubject(request_id=request, subject=sha256_digest(subject))
    ledger.append([RecordBatch(subjects=(about,))])


def test_summaries_expire_after_14_days_and_the_cursor_continues(store, clock):
    store.append_summaries([summarized("a"), summarized("b")])
    pass_days(store, clock, 13)
    page = store.read_summaries("churn", STABLE, 0)
    pass_days(store, clock, 2)
    assert (page.bodies, store.read_summaries("churn", STABLE, 0).bodies) == (("a", "b"), ())
    assert store.read_summaries("churn", STABLE, page.cursor).cursor == page.cursor
    store.append_summaries([summarized("c")])
    assert store.read_summaries("churn", STABLE, page.cursor).bodies == ("c",)


def test_documents_expire_after_400_days_without_a_write_or_a_summary(store, clock):
    kept = [
        document_key("reference", "again"),
        document_key("reference"),
        document_key("state", "shop"),
    ]
    gone = [document_key("review-policy", "retired"), document_key("state", "shop", "deleted")]
    for key in kept + gone:
        store.put_document(key, "{}")
    pass_days(store, clock, 366)
    assert all(map(store.get_document, kept + gone))
    store.append_summaries([summarized("yearly")])
    store.put_document(kept[0], "{}")
    pass_days(store, clock, 35)
    assert list(filter(store.get_document, kept + gone)) == kept


@pytest.mark.integration
def test_only_labelled_review_rows_outlive_their_day_and_can_still_be_corrected(postgres, clock):
    postgres.append_predictions([answered("r")])
    postgres.append_labels([reviewed("r")])
    postgres.append_reviews(
        [queued("r"), *(queued("s", row=n) for n in range(EXPIRED_AT_ONCE + 9))]
    )
    pass_days(postgres, clock, 32)
    assert postgres.read_labelled("churn", STABLE, 0).answers == ()
    assert postgres.read_reviews("churn", 0, labelled=False).rows == ()
    assert postgres.take_labels([truth("r", "0")]).contradicting == 1
    assert postgres.take_labels([reviewed("r", "0", "bob", correction=True)]).corrected == 1
    assert postgres.read_reviews("churn", 0, labelled=True).rows == (
        queued("r", label="0", labelled_by="bob"),
    )


@pytest.mark.integration
@pytest.mark.parametrize(("days", "answers"), [(0, 1), (32, 0)])
def test_review_rows_of_an_erased_subject_are_deleted_permanently(postgres, clock, days, answers):
    requests = ["früh", "late", "other"]
    name_subject(postgres, "eve", "früh")
    postgres.append_predictions(map(answered, requests))
    postgres.append_reviews(map(queued, requests))
    name_subject(postgres, "eve", "late")
    name_subject(postgres, "bob", "other")
    postgres.append_labels(map(truth, requests))
    pass_days(postgres, clock, days)
    assert postgres.erase("eve").reviews == 2
    assert len(postgres.read_labelled("churn", STABLE, 0).answers) == answers
    pass_days(postgres, clock, 32)
    assert postgres.append_reviews(map(queued, requests)) == 0
    assert postgres.read_reviews("churn", 0, labelled=True).rows == (queued("other", label="1"),)


@pytest.mark.integration
def test_a_review_row_that_arrives_after_the_erasure_is_not_kept(postgres):
    name_subject(postgres, "eve", "r")
    postgres.erase("eve")
    assert postgres.append_reviews([queued("r")]) == 0


def list_served(store):
    return [one.request_id for one in store.read_served("churn", STABLE, 0).rows]


def test_served_features_are_kept_for_three_days(store, clock):
    store.append_served([served("old")])
    pass_days(store, clock, 2)
    store.append_served([served("new")])
    assert list_served(store) == ["old", "new"]
    pass_days(store, clock, 2)
    assert list_served(store) == ["new"]


@pytest.mark.integration
def test_erasure_finds_served_features_by_request_and_by_entity_key(postgres):
    postgres.append_predictions(
        [answered("by-eve", subject="eve"), answered("late", subject="eve")]
    )
    rows = [served("wrong", keys=["eve"]), served("about-eve", keys=["7", "eve"]), served("by-eve")]
    postgres.append_served([*rows, served("about-bob", keys=["7", "bob"])])
    check = RowCheck(sequence=1, verdict=SkewVerdict.WRONG, culprit=digest_entity("view eve"))
    postgres.record_checks("churn", STABLE, [check])

    assert postgres.erase("eve").served_rows == 3

    assert postgres.append_served([served("late")]) == 0
    assert list_served(postgres) == ["about-bob"]
    assert not postgres.query(
        SkewOutcomesQuery(deployment="churn", revision=STABLE, cursor=0)
    ).wrong


def test_recorded_inputs_keep_their_labels_and_subjects_after_predictions_expire(store, clock):
    store.append_predictions(map(answered, "abcde"))
    store.append_labels([replace(truth("d"), subject="ann")])
    record_inputs(store, "churn", {"age": [1, 2, 3, 4, 5]}, ids="abcde")
    store.append_labels([truth("a"), truth("b"), replace(truth("e"), subject="ann")])
    pass_days(store, clock, 60)
    if isinstance(store, SqliteLedger):
        store.expire(timedelta(days=30))
    late = [truth("a", "0"), truth("b", "0", correction=True), truth("c")]
    result = store.take_labels(late, answered_only=True)
    erased = store.erase("ann")
    assert (result.unanswered, erased.predictions, erased.recorded_inputs) == (0, 0, 2)
    assert store.read_inputs("churn", 0).blocks[0].labels == ["1", "0", "1"]
