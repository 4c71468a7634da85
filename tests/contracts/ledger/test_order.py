"""Cursors are exact with concurrent writers: numbers follow commit order and have no gaps."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
from sluice_ledger.queries import CohortOutcomesQuery
from sluice_ledger.records import KpiDefinition
from support.ledger.outcomes import paired_outcomes, paired_predictions, worth_outcomes
from support.ledger.rows import answered, truth
from support.ledger.world import FullLedger, LedgerWorld

STABLE, CANDIDATE = "churn-a", "churn-b"
WRITERS = 4
BATCHES = 12
ROWS = 5


def write(ledger: FullLedger, writer: int) -> None:
    """Write pairs in two batches and labels in a third, so that each part is sometimes last."""
    for batch in range(BATCHES):
        names = [f"{writer}-{batch}-{number}" for number in range(ROWS)]
        parts: list[Callable[[], int]] = [
            lambda names=names: ledger.append_predictions([answered(n, STABLE) for n in names]),
            lambda names=names: ledger.append_predictions(
                [answered(n, CANDIDATE, "0") for n in names]
            ),
            lambda names=names: ledger.append_labels([truth(n) for n in names]),
        ]
        for part in parts[batch % 3 :] + parts[: batch % 3]:
            assert part() == ROWS


@contextmanager
def writers(world: LedgerWorld) -> Iterator[list[threading.Thread]]:
    ledgers = [world.open() for _ in range(WRITERS)]
    threads = [
        threading.Thread(target=write, args=(ledger, number))
        for number, ledger in enumerate(ledgers)
    ]
    for thread in threads:
        thread.start()
    yield threads
    for thread in threads:
        thread.join()
    for ledger in ledgers:
        ledger.close()


@pytest.mark.slow
def test_windows_add_up_with_concurrent_writers(world):
    reader = world.open()
    cursor, worse, looks = 0, 0, 0
    with writers(world) as threads:
        while any(thread.is_alive() for thread in threads):
            window = paired_outcomes(reader, "churn", STABLE, CANDIDATE, cursor)
            assert window.cursor >= cursor
            cursor, worse, looks = window.cursor, worse + window.worse, looks + 1
    worse += paired_outcomes(reader, "churn", STABLE, CANDIDATE, cursor).worse
    whole = paired_outcomes(reader, "churn", STABLE, CANDIDATE, 0)
    reader.close()

    assert looks > 1
    assert worse == whole.worse == WRITERS * BATCHES * ROWS
    assert whole.unlabelled == 0


def test_cohorts_values_and_agreement_add_up_with_concurrent_writers_as_time_passes(world):
    """Each read advances the clock. A commit is counted once, whichever tick it is in."""
    reader = world.open()
    aged, since, matured, labelled, same, different = 0, 0, 0, 0, 0, 0
    with writers(world) as threads:
        while any(thread.is_alive() for thread in threads):
            world.clock.turn(7.0)
            cohort = reader.query(due(aged))
            assert cohort.cursor >= aged
            aged, matured = cohort.cursor, matured + cohort.matured
            labelled += cohort.labelled
            pairs = paired_predictions(reader, "churn", STABLE, CANDIDATE, since)
            since, same = pairs.cursor, same + pairs.same
            different += pairs.different
    world.clock.turn(3600.0)
    rest = reader.query(due(aged))
    pairs = paired_predictions(reader, "churn", STABLE, CANDIDATE, since)
    whole = reader.query(due(0))
    worth = worth_outcomes(reader, due(0), KpiDefinition(name="purchase"))
    reader.close()

    assert matured + rest.matured == whole.matured == worth.count == WRITERS * BATCHES * ROWS
    assert labelled + rest.labelled == whole.labelled <= whole.matured
    assert (same + pairs.same, different + pairs.different) == (0, WRITERS * BATCHES * ROWS)


def due(cursor: int) -> CohortOutcomesQuery:
    return CohortOutcomesQuery(
        deployment="churn", revision=CANDIDATE, maturity_seconds=15.0, cursor=cursor
    )


def test_numbers_have_no_gap_with_concurrent_writers(world):
    with writers(world):
        pass
    reader = world.open()
    assert world.size() == reader.last_arrival() == WRITERS * BATCHES * ROWS * 3
    reader.close()


def test_the_same_records_from_several_writers_are_kept_once(world):
    def hand_in(ledger: FullLedger, taken: list[int]) -> None:
        batches = ([answered(f"{batch}-{n}") for n in range(5)] for batch in range(10))
        taken.extend(ledger.append_predictions(batch) for batch in batches)

    ledgers, taken = [world.open() for _ in range(WRITERS)], []
    threads = [threading.Thread(target=hand_in, args=(ledger, taken)) for ledger in ledgers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert sum(taken) == ledgers[0].last_arrival() == world.size() == 50
    for ledger in ledgers:
        ledger.close()
