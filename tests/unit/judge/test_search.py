"""The search for a confidence bound by narrowing an interval."""

import pytest
from sluice_judge.e_values import confidence_bound


def test_the_bound_lies_just_outside_the_accepted_region():
    found = confidence_bound(lambda values: values < 0.3, -1.0, 1.0)
    assert found < 0.3
    assert found == pytest.approx(0.3, abs=2 / 4096)


def test_the_search_also_works_downwards():
    found = confidence_bound(lambda values: values > 0.3, 1.0, -1.0)
    assert found > 0.3
    assert found == pytest.approx(0.3, abs=2 / 4096)


def test_there_is_no_bound_if_nothing_is_rejected():
    assert confidence_bound(lambda values: values < -5, -1.0, 1.0) is None


def test_the_bound_is_the_inner_end_if_everything_is_rejected():
    assert confidence_bound(lambda values: values < 5, -1.0, 1.0) == 1.0
