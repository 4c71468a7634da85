"""A business metric compared with its own history."""

from datetime import timedelta

import numpy as np
import pytest
from sluice_core.api.monitor import Direction, Monitor, MonitoredKpi
from sluice_monitor.performance.kpi import KpiState, report_kpis, update_kpi
from support.monitor.labelled_traffic import START, sum_worth

DAY = 86_400.0
HOUR = 3600.0
pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")
PURCHASE = MonitoredKpi(name="purchase", maturity=timedelta(hours=1))


def play(rates, seconds=HOUR, kpi=PURCHASE):
    """The last state, and the finding after each window of 5,000 predictions."""
    rng, state, findings = np.random.default_rng(7), KpiState(), []
    for step, rate in enumerate(rates):
        worth = sum_worth((rng.random(5000) < rate) * rng.lognormal(0, 0.5, 5000))
        state = update_kpi(state, kpi, worth, START + step * seconds, 0.1)
        state = KpiState.model_validate_json(state.model_dump_json())
        findings.append(report_kpis({kpi.name: state}, Monitor(kpis=(kpi,)))[0])
    return state, findings


@pytest.mark.slow
def test_a_decline_lasts_until_the_metric_recovers_and_never_becomes_the_baseline():
    _, findings = play([0.1] * 20 + [0.05] * 120 + [0.1] * 10, DAY)
    assert [one.alarm for one in findings[:140]] == [None] + [False] * 19 + [True] * 120
    assert findings[139].causes == {"purchase": pytest.approx(0.5, abs=0.03)}
    assert not any(one.alarm for one in findings[142:])


@pytest.mark.parametrize("better", Direction)
def test_only_a_change_for_the_worse_is_an_alarm(better):
    _, findings = play([0.1] * 5 + [0.2], kpi=PURCHASE.model_copy(update={"better": better}))
    assert findings[-1].alarm is (better is Direction.LOWER)


def test_a_decline_below_the_minimum_size_raises_no_alarm():
    _, findings = play([0.2] * 9 + [0.1] * 9, kpi=PURCHASE.model_copy(update={"min_change": 0.6}))
    assert not any(one.alarm for one in findings)


@pytest.mark.slow
def test_nightly_dips_are_a_minor_alarm_at_first_and_then_normal():
    _, findings = play(0.3 + 0.06 * np.cos(np.arange(240) * 2 * np.pi / 24))
    assert {one.is_minor for one in findings if one.alarm} == {True}
    assert not any(one.alarm for one in findings[48:])


def test_events_that_stop_are_a_decline_and_those_that_never_came_are_missing_data():
    assert play([0.1, 0.1, 0])[1][-1].alarm
    never = play([0] * 3)[1][-1]
    assert (never.alarm, never.reason) == (None, "NoEvents")


def test_a_metric_without_data_is_not_hidden_by_a_healthy_one():
    spec = Monitor(kpis=(PURCHASE, PURCHASE.model_copy(update={"name": "refund"})))
    found, figures = report_kpis({"purchase": play([0.1] * 3)[0]}, spec)
    assert (found.alarm, "'refund'" in found.message) == (None, True)
    assert [len(one.measured) for one in figures] == [3, 0]


def test_a_metric_restarts_when_its_definition_changes():
    cut = PURCHASE.model_copy(update={"lowest": 0, "highest": 0.01})
    state = update_kpi(play([0.1] * 5)[0], cut, sum_worth(np.full(5000, 0.01)), START + DAY, 0.1)
    assert report_kpis({"purchase": state}, Monitor(kpis=(cut,)))[0].reason == "TooFewAnswers"


def test_values_that_cannot_be_summed_are_reported():
    state = update_kpi(play([0.1] * 3)[0], PURCHASE, sum_worth(np.array([np.inf])), START, 0.1)
    found, _ = report_kpis({"purchase": state}, Monitor(kpis=(PURCHASE,)))
    assert (found.alarm, found.reason) == (None, "UnreadableValues")


@pytest.mark.parametrize("seconds", [60, HOUR, DAY])
def test_an_alarm_period_stays_out_of_the_baseline_afterwards(seconds):
    state, findings = play([0.1] * 5 + [0] * 4 + [0.1] * 14, seconds)
    (figure,) = report_kpis({"purchase": state}, Monitor(kpis=(PURCHASE,)))[1]
    assert (findings[8].alarm, findings[-1].alarm) == (True, False)
    assert figure.expected == pytest.approx(0.1 * np.exp(0.5**2 / 2), rel=0.03)


def test_values_that_are_all_the_same_have_no_interval():
    (figure,) = report_kpis({"purchase": play([0.1, 0])[0]}, Monitor(kpis=(PURCHASE,)))[1]
    varied, same = figure.measured
    assert varied.lower < varied.value < varied.upper
    assert (same.value, same.lower, same.upper) == (0, None, None)


def test_a_large_decline_of_a_noisy_metric_is_not_reported_as_healthy():
    last = play([0.4, 0.3, 0.2] * 7 + [0.14], DAY)[1][-1]
    assert (last.alarm, last.reason) == (None, "NotProven")


@pytest.mark.slow
@pytest.mark.parametrize(("last", "alarm"), [(0.5, False), (0.4, True)])
def test_a_decline_that_is_slower_than_the_history_is_long_is_an_alarm(last, alarm):
    _, findings = play(np.linspace(0.5, last, 400), DAY)
    assert findings[-1].alarm is alarm
