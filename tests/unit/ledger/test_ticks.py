"""The ledger's time when the clocks of its writers are wrong."""

from itertools import cycle

import pytest
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.ticks import TICK_SECONDS, TickClock, to_tick

START, DAY = 1_800_000_000.0, 86_400.0


@pytest.mark.parametrize("errors", [(0, 4, -7), (0, DAY), (0, DAY, -3600), (-DAY, 0)])
def test_writers_with_different_clocks_do_not_speed_up_the_ledger(errors):
    now, tick = [START], 0
    clocks = [TickClock(lambda error=error: now[0] + error) for error in errors]
    for second, clock in zip(range(1000), cycle(clocks)):
        now[0] = START + second
        tick = clock.advance(tick)
        assert tick <= to_tick(now[0] + max(errors))
    assert tick >= to_tick(now[0] + max(errors)) - 1


def test_a_clock_that_was_behind_adds_no_time_when_it_is_corrected():
    now = [START - DAY]
    clock = TickClock(lambda: now[0])
    tick = clock.advance(to_tick(START))
    now[0] = START + 3 * TICK_SECONDS
    assert clock.advance(tick) == tick + 3


def test_the_tick_continues_after_another_process_wrote_with_a_future_time(tmp_path):
    now = [START]
    with SqliteLedger(tmp_path / "db", lambda: now[0]) as ledger:
        with SqliteLedger(tmp_path / "db", lambda: now[0] + DAY) as wrong:
            wrong.present_tick()
        before = ledger.present_tick()
        now[0] += 5 * TICK_SECONDS
        assert ledger.present_tick() == before + 5
