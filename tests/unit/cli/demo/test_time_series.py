"""The time series of an attempt, built from its record alone."""

import pytest
from sluice.services.demo.time_series import build_time_series, compute_error_rates
from sluice_core.types import Arm, Window
from support.cli.demo_played import CANDIDATE, promoted, taken_back


@pytest.fixture(scope="module")
def back(tmp_path_factory):
    return build_time_series(taken_back(tmp_path_factory.mktemp("bad")).replay, CANDIDATE)


def test_time_starts_with_the_attempt_and_all_series_have_the_same_length(back):
    assert back.at[0] == 0
    assert back.at == sorted(back.at)
    assert len(back.at) == len(back.wanted) == len(back.observed) == len(back.mirrored)


def test_desired_and_observed_weights_follow_the_candidate(back):
    assert set(back.wanted) == {0, 20}
    assert {0, 20} <= set(back.observed)
    assert back.observed[-1] == 0


def test_the_gate_that_caused_the_rollback_ends_above_its_threshold(back):
    gate = back.gates["errors"]
    assert gate.e_harm[-1] >= 100 > gate.e_harm[0]
    assert len(gate.at) == len(gate.windows) == len(gate.low) == len(gate.high)
    assert "RollingBack" in [event.reason for _, event in back.events]


def test_a_promoted_candidate_ends_at_full_weight(tmp_path):
    course = build_time_series(promoted(tmp_path).replay, CANDIDATE)
    assert course.wanted[-1] == 100
    assert "Promoted" in [event.reason for _, event in course.events]


def window(stable, candidate):
    return Window(gate="errors", stable=Arm(total=10, bad=stable), candidate=candidate)


def test_rates_cover_the_last_windows_and_are_absent_without_requests():
    nobody, some = Arm(total=0, bad=0), Arm(total=4, bad=1)
    windows = [window(0, nobody), window(2, some), window(4, some)]
    stable, candidate = compute_error_rates(windows, 2)
    assert stable == [0.0, 0.1, 0.3]
    assert candidate == [None, 0.25, 0.25]
