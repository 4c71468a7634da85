import math
import re
from datetime import UTC, datetime

import pytest
from markupsafe import escape
from sluice_ui.charts import Band, Bars, BarSeries, Chart, Line, Rule, Scale, thin
from sluice_ui.formats import format_age, format_number, format_percent, format_prose

MARKUP = '<img src=x onerror="alert(1)">'


def find_path(chart, kind):
    return re.search(rf'class="{kind} [^"]*" d="([^"]*)"', escape(chart))[1]


def test_a_missing_value_is_a_gap_and_a_lone_point_is_a_dot():
    points = [(0, 1), (1, 2), (2, None), (3, 1), (4, math.nan), (5, 1), (6, 2)]
    chart = Chart(title="t", lines=[Line(label="a", points=points)])
    assert find_path(chart, "line").count("M") == 3
    assert escape(chart).count("<circle") == 1
    assert escape(chart).count("no data") == 2


def test_an_infinite_bound_leaves_the_chart():
    chart = Chart(title="t", bands=[Band(label="b", points=[(0, 0, math.inf), (1, 0, 1)])])
    assert find_path(chart, "band").startswith("M0.0 -100.0L")
    assert "0 to unbounded" in escape(chart)


def test_a_chart_without_values_says_so():
    assert "No data" in escape(Chart(title="t", lines=[Line(label="a", points=[(0, None)])]))


def test_thinning_keeps_spikes_and_both_ends():
    run = [(at, {4321: 9.0, 77: -9.0}.get(at, 0.0)) for at in range(10_000)]
    thinned = thin(run, 100)
    assert len(thinned) < 210
    assert {run[0], run[77], run[4321], run[-1]} <= set(thinned)


def test_labels_stay_text():
    line, rule = Line(label=MARKUP, points=[(0, 1), (9, 2)]), Rule(label=MARKUP, at=1)
    chart = Chart(title=MARKUP, lines=[line], levels=[rule], marks=[rule])
    series = [BarSeries(label=MARKUP, values=[0.0])]
    bars = Bars(title=MARKUP, heading=MARKUP, labels=[MARKUP], series=series)
    assert "<img" not in escape(chart) + escape(bars) + format_prose(f"{MARKUP} `{MARKUP}`")


@pytest.mark.parametrize("values", [[0], [5, 5], [1e-12, 3e-12], [-3, 1e15], [1.8e9], []])
def test_an_axis_has_a_few_ticks_for_any_values(values):
    scale = Scale.fit(values)
    assert 1 <= len(scale.list_ticks()) <= 7
    assert all(0 <= scale.place(value) <= 100 for value in values)


@pytest.mark.parametrize(
    ("value", "text"),
    [(None, "n/a"), (0.012345, "0.0123"), (999.7, "1,000"), (12345, "12,345"), (-0.0, "0")],
)
def test_numbers_are_rounded_for_reading(value, text):
    assert format_number(value) == text


def test_a_missing_percentage_is_not_zero():
    assert (format_percent(None), format_percent(0.05)) == ("n/a", "5%")


def test_an_age_has_the_exact_time_as_its_tooltip():
    age = format_age("2026-01-01T13:00:00+01:00", datetime(2026, 1, 1, 12, 5, tzinfo=UTC))
    assert 'title="2026-01-01 12:00:00 UTC">5 minutes ago<' in age


def test_a_band_of_one_point_has_a_width():
    chart = Chart(title="t", bands=[Band(label="b", points=[(0, None, None), (1, 0, 1)])])
    assert len(set(re.findall(r"[ML](\S+) ", find_path(chart, "band")))) == 2
