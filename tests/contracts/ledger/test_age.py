"""What the ledger reports to gates about mature predictions."""

from collections.abc import Callable

import pytest
from sluice_ledger.queries import CohortOutcomesQuery
from sluice_ledger.records import KpiDefinition, WorthOutcomes
from sluice_ledger.ticks import TICK_SECONDS
from support.ledger.outcomes import worth_outcomes
from support.ledger.rows import answered, happened, truth
from support.ledger.world import FullLedger, LedgerWorld

STABLE, CANDIDATE = "churn-a", "churn-b"
HOUR = 3600.0
PURCHASE = KpiDefinition(name="purchase")


def due(cursor: int = 0, revision: str = STABLE, maturity: float = HOUR) -> CohortOutcomesQuery:
    return CohortOutcomesQuery(
        deployment="churn", revision=revision, maturity_seconds=maturity, cursor=cursor
    )


def counts(found) -> tuple[int, int, int]:
    return found.matured, found.labelled, found.wrong


def sums(found: WorthOutcomes) -> tuple[int, float, float]:
    return found.count, found.total, found.squares


def test_an_empty_ledger_has_no_mature_predictions(ledger):
    assert counts(ledger.query(due())) == (0, 0, 0)
    assert sums(worth_outcomes(ledger, due(), PURCHASE)) == (0, 0.0, 0.0)


def test_a_prediction_is_counted_once_mature_with_or_without_a_label(ledger, world):
    ledger.append_predictions([answered("r1"), answered("r2", said="0"), answered("r3")])
    ledger.append_labels([truth("r1"), truth("r2")])
    world.clock.turn(HOUR)
    young = ledger.query(due())
    world.clock.turn(TICK_SECONDS)
    old = ledger.query(due(young.cursor))

    assert counts(young) == (0, 0, 0)
    assert counts(old) == (3, 2, 1)
    assert counts(ledger.query(due(old.cursor))) == (0, 0, 0)


def test_predictions_that_no_user_saw_are_excluded(ledger, world):
    ledger.append_predictions([answered("r1", mirrored=True), answered("r2")])
    ledger.append_labels([truth("r1", "0"), truth("r2")])
    world.clock.turn(2 * HOUR)
    assert counts(ledger.query(due())) == (1, 1, 0)


def test_other_revisions_and_deployments_are_counted_separately(ledger, world):
    ledger.append_predictions([answered("r1"), answered("r2", CANDIDATE)])
    ledger.append_predictions([answered("r3", deployment="fraud")])
    world.clock.turn(2 * HOUR)
    assert counts(ledger.query(due())) == (1, 0, 0)
    assert counts(ledger.query(due(revision=CANDIDATE))) == (1, 0, 0)


def test_a_label_that_arrives_after_its_prediction_was_counted_changes_nothing(ledger, world):
    ledger.append_predictions([answered("r1"), answered("r2")])
    world.clock.turn(2 * HOUR)
    first = ledger.query(due())
    ledger.append_labels([truth("r1")])
    world.clock.turn(HOUR)

    assert counts(first) == (2, 0, 0)
    assert counts(ledger.query(due(first.cursor))) == (0, 0, 0)


def test_whether_a_label_was_in_time_does_not_depend_on_the_query_time(ledger, world):
    ledger.append_predictions([answered("in time"), answered("too late")])
    world.clock.turn(HOUR)
    ledger.append_labels([truth("in time")])
    world.clock.turn(TICK_SECONDS)
    at_once = ledger.query(due())
    ledger.append_labels([truth("too late")])
    world.clock.turn(50 * HOUR)

    assert counts(at_once) == counts(ledger.query(due())) == (2, 1, 0)
    assert counts(ledger.query(due(maturity=2 * HOUR))) == (2, 2, 0)


def test_a_late_prediction_matures_late_and_is_counted_once(ledger, world):
    ledger.append_predictions([answered("on time", at=world.clock.now)])
    given = world.clock.now
    world.clock.turn(3 * HOUR)
    first = ledger.query(due())
    ledger.append_predictions([answered("from a spool", at=given)])
    ledger.append_labels([truth("from a spool")])
    second = ledger.query(due(first.cursor))
    world.clock.turn(2 * HOUR)
    third = ledger.query(due(second.cursor))

    assert [counts(one) for one in (first, second, third)] == [(1, 0, 0), (0, 0, 0), (1, 1, 0)]


def test_a_label_that_arrived_before_its_prediction_counts_with_it(ledger, world):
    ledger.append_labels([truth("r1", "0")])
    world.clock.turn(HOUR)
    ledger.append_predictions([answered("r1")])
    world.clock.turn(2 * HOUR)
    assert counts(ledger.query(due())) == (1, 1, 1)


def test_the_current_cursor_excludes_earlier_predictions(ledger, world):
    ledger.append_predictions([answered("before")])
    world.clock.turn(TICK_SECONDS)
    now = ledger.present_tick()
    world.clock.turn(TICK_SECONDS)
    ledger.append_predictions([answered("after")])
    world.clock.turn(2 * HOUR)
    assert counts(ledger.query(due(now))) == (1, 0, 0)


def test_a_cursor_never_goes_back(ledger, world):
    now = ledger.present_tick()
    assert ledger.query(due(now)).cursor == now
    world.clock.turn(2 * HOUR)
    later = ledger.query(due(now))
    assert later.cursor > now
    assert ledger.query(due(later.cursor, maturity=9 * HOUR)).cursor == later.cursor


def test_a_clock_that_goes_back_counts_nothing_twice(ledger, world):
    ledger.append_predictions([answered("r1")])
    world.clock.turn(2 * HOUR)
    first = ledger.query(due())
    world.clock.turn(-HOUR)
    ledger.append_predictions([answered("r2")])
    ledger.append_labels([truth("r1"), truth("r2")])
    world.clock.turn(3 * HOUR)
    assert counts(first) == (1, 0, 0)
    assert counts(ledger.query(due(first.cursor))) == (1, 1, 0)


def write_with_wrong_clock(ledger, world, error):
    world.clock.turn(error)
    ledger.append_labels([truth(f"other{error}")])
    world.clock.turn(-error)


@pytest.mark.parametrize("error", [600.0, 400 * 24 * HOUR, -HOUR])
def test_predictions_mature_on_time_after_a_write_with_a_wrong_clock(ledger, world, error):
    ledger.append_predictions([answered("r0")])
    write_with_wrong_clock(ledger, world, error)
    start = ledger.present_tick()
    world.clock.turn(TICK_SECONDS)
    ledger.append_predictions([answered("r1"), answered("r2")])
    ledger.append_labels([truth("r1")])
    world.clock.turn(60)
    assert counts(ledger.query(due(start, maturity=60))) == (0, 0, 0)
    world.clock.turn(2 * TICK_SECONDS)
    ledger.append_labels([truth("r2")])
    assert counts(ledger.query(due(start, maturity=60))) == (2, 1, 0)


def test_windows_add_up_however_often_they_are_read(world, ledger):
    whole = []
    worth: list[WorthOutcomes] = []
    for number in range(30):
        request = f"r{number}"
        ledger.append_predictions([answered(request, said=str(number % 2))])
        if number > 3:
            ledger.append_labels([truth(f"r{number - 3}")])
            ledger.append_events([happened(f"e{number}", f"r{number - 4}", number / 7)])
        if number % 4 == 0:
            since = whole[-1].cursor if whole else 0
            whole.append(ledger.query(due(since, maturity=45.0)))
            worth.append(worth_outcomes(ledger, due(since, maturity=45.0), PURCHASE))
        world.clock.turn(7.0)
    world.clock.turn(HOUR)
    last = whole[-1].cursor
    whole.append(ledger.query(due(last, maturity=45.0)))
    worth.append(worth_outcomes(ledger, due(last, maturity=45.0), PURCHASE))

    at_once = ledger.query(due(maturity=45.0))
    assert tuple(map(sum, zip(*map(counts, whole), strict=True))) == counts(at_once)
    assert at_once.matured == 30
    assert 20 < at_once.labelled < 30
    added = tuple(map(sum, zip(*map(sums, worth), strict=True)))
    assert added == pytest.approx(sums(worth_outcomes(ledger, due(maturity=45.0), PURCHASE)))


def test_the_value_of_a_prediction_is_the_sum_of_its_events(ledger, world):
    ledger.append_predictions([answered("r1"), answered("r2"), answered("r3")])
    ledger.append_events([happened("e1", "r1", 2.0), happened("e2", "r1", 3.0)])
    ledger.append_events([happened("e3", "r2", -1.0), happened("e4", "r2", 9.0, "complaint")])
    ledger.append_events([happened("e1", "r1", 2.0), happened("e5", "nobody", 4.0)])
    world.clock.turn(2 * HOUR)
    assert sums(worth_outcomes(ledger, due(), PURCHASE)) == (3, 4.0, 26.0)


def test_bounds_clip_the_value_of_each_prediction(ledger, world):
    ledger.append_predictions([answered("r1"), answered("r2"), answered("r3")])
    ledger.append_events([happened("e1", "r1", 2.0), happened("e2", "r1", 30.0)])
    ledger.append_events([happened("e3", "r2", -7.0)])
    world.clock.turn(2 * HOUR)

    def cut(lowest: float | None = None, highest: float | None = None) -> tuple[int, float, float]:
        figure = KpiDefinition(name="purchase", lowest=lowest, highest=highest)
        return sums(worth_outcomes(ledger, due(), figure))

    assert cut(0.0, 10.0) == (3, 10.0, 100.0)
    assert cut(lowest=1.0) == (3, 34.0, 1026.0)
    assert cut(highest=-1.0) == (3, -9.0, 51.0)


def test_an_event_after_its_prediction_was_counted_changes_nothing(ledger, world):
    ledger.append_predictions([answered("r1")])
    ledger.append_events([happened("in time", "r1", 2.0)])
    world.clock.turn(2 * HOUR)
    ledger.append_events([happened("too late", "r1", 5.0)])
    assert sums(worth_outcomes(ledger, due(), PURCHASE)) == (1, 2.0, 4.0)
    world.clock.turn(3 * HOUR)
    assert sums(worth_outcomes(ledger, due(maturity=4 * HOUR), PURCHASE)) == (1, 7.0, 49.0)


def test_an_event_that_arrived_before_its_prediction_adds_to_its_value(ledger, world):
    ledger.append_events([happened("e1", "r1", 2.0), happened("e2", "r2", 5.0)])
    ledger.append_predictions([answered("r1"), answered("r2", mirrored=True)])
    ledger.append_events([happened("e3", "r1", 1.0)])
    world.clock.turn(2 * HOUR)
    assert sums(worth_outcomes(ledger, due(), PURCHASE)) == (1, 3.0, 9.0)


def test_many_fractional_events_add_up_accurately(ledger, world):
    ledger.append_predictions([answered("r1")])
    for number in range(30):
        ledger.append_events([happened(f"e{number}", "r1", 0.1)])
    world.clock.turn(2 * HOUR)
    assert sums(worth_outcomes(ledger, due(), PURCHASE)) == pytest.approx((1, 3.0, 9.0), abs=1e-9)


@pytest.fixture
def reopened(world: LedgerWorld) -> Callable[[FullLedger], FullLedger]:
    def again(ledger: FullLedger) -> FullLedger:
        ledger.close()
        return world.open()

    return again


def test_maturity_survives_a_restart(ledger, world, reopened):
    ledger.append_predictions([answered("r1"), answered("r2")])
    world.clock.turn(HOUR / 2)
    ledger = reopened(ledger)
    ledger.append_labels([truth("r1", "0")])
    world.clock.turn(HOUR)
    ledger = reopened(ledger)
    assert counts(ledger.query(due())) == (2, 1, 1)
    ledger.close()
