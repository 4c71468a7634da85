"""An unedited draft learns nothing from an outcome that became visible only later."""

import pytest
from support.data.leaky_designs import DESIGNS, Shop, measure_draft


@pytest.mark.slow
@pytest.mark.parametrize("design", DESIGNS)
def test_a_random_target_stays_unpredictable(tmp_path, design):
    tables = getattr(Shop(1500, seed=0, signal=False), design)()

    auc, error = measure_draft(tmp_path, tables)

    assert abs(auc - 0.5) < 3 * error


@pytest.mark.slow
def test_a_signal_in_earlier_events_is_found(tmp_path):
    tables = Shop(1500, seed=0, signal=True).unix_seconds()

    with_events, error = measure_draft(tmp_path, tables)
    without, _ = measure_draft(tmp_path, {"orders": tables["orders"]})

    assert with_events > without + error > 0.7
