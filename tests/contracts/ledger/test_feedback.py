"""The ledger combines the feedback on each user's requests into one value."""

from dataclasses import replace

import pytest
from sluice_ledger.queries import FeedbackQuery
from sluice_ledger.ticks import TICK_SECONDS
from support.ledger.rows import answered, happened

STABLE, CANDIDATE = "churn-a", "churn-b"
HOUR = 3600.0
STARS = {"lowest": 1, "highest": 5}


def read(ledger, per_user, revision=STABLE, cursor=0, since=0, **bounds):
    return ledger.query(
        FeedbackQuery(
            **{"deployment": "churn", "revision": revision, "name": "purchase", **bounds},
            maturity_seconds=HOUR,
            cursor=cursor,
            users_since=since,
            per_user=per_user,
        )
    )


def serve(ledger, world, *requests, by=STABLE):
    """Serve each request in its own tick. Its first letter names the user, or `_` for none."""
    for one in requests:
        ledger.append_predictions([answered(one, by, subject=one[0].strip("_") or None)])
        world.clock.turn(TICK_SECONDS)


def rate(ledger, **values):
    ledger.append_events([happened(f"{one}={value}", one, value) for one, value in values.items()])


@pytest.mark.parametrize(
    ("per_user", "values"),
    [("Sum", [8, 0, 2, 0]), ("Mean", [4, 2]), ("MeanOfAll", [3, 1, 2, 1])],
)
def test_a_user_counts_once_with_the_feedback_on_all_requests(ledger, world, per_user, values):
    serve(ledger, world, "a1", "b1", "a2", "_1", "_2", "a3")
    serve(ledger, world, "c1", by=CANDIDATE)
    rate(ledger, a2=5, a3=3, _1=2, c1=1)
    assert read(ledger, per_user, **STARS).count == 0
    world.clock.turn(HOUR)
    found = read(ledger, per_user, **STARS)
    assert (found.count, found.total) == (len(values), sum(values))
    assert (found.squares, found.rated) == (sum(one**2 for one in values), 3)

    serve(ledger, world, "a4")
    rate(ledger, a4=1)
    world.clock.turn(2 * HOUR)
    assert read(ledger, per_user, cursor=found.cursor, **STARS).count == 0


def test_repeated_feedback_replaces_a_rating_and_is_capped_as_a_click(ledger, world):
    serve(ledger, world, "a1")
    first = happened("first", "a1", 4)
    ledger.append_events([replace(first, event_id="later", value=2, at=first.at + 1), first])
    ledger.append_events([first])
    world.clock.turn(HOUR)
    assert read(ledger, "Mean", **STARS).total == 2
    assert read(ledger, "Sum").total == 6
    clicks = read(ledger, "Sum", lowest=0, highest=1)
    assert (clicks.total, clicks.outside) == (1, 0)


def test_a_value_out_of_range_counts_as_the_nearest_bound_and_is_reported(ledger, world):
    serve(ledger, world, "a1", "b1", "c1")
    rate(ledger, a1=99, b1=-1, c1=3)
    world.clock.turn(HOUR)
    ratings, sums = read(ledger, "Mean", **STARS), read(ledger, "Sum")
    assert (ratings.total, ratings.outside, sums.total, sums.outside) == (9, 2, 102, 1)


def test_feedback_from_before_the_rollout_or_on_another_version_is_left_out(ledger, world):
    serve(ledger, world, "a0")
    since = ledger.present_tick() - 1
    serve(ledger, world, "a1")
    serve(ledger, world, "a2", by=CANDIDATE)
    rate(ledger, a0=1, a1=2, a2=4)
    world.clock.turn(HOUR)
    found = (read(ledger, "Sum", one, since, since) for one in (STABLE, CANDIDATE))
    assert [(one.count, one.total) for one in found] == [(1, 2), (0, 0)]


def test_feedback_for_another_deployment_is_left_out(ledger, world):
    serve(ledger, world, "a1")
    scopes = {"churn": 1, "fraud": 2, "*": 4}
    ledger.append_events(
        [replace(happened(one, "a1", value), deployment=one) for one, value in scopes.items()]
    )
    world.clock.turn(HOUR)
    assert read(ledger, "Sum").total == 5
