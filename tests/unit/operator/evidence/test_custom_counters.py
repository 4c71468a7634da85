import pytest
from sluice_operator.errors import SpecError
from sluice_operator.evidence.prometheus.custom_counters import CustomCounterCursor, parse_counters
from sluice_operator.evidence.prometheus.increase import Cursor
from sluice_operator.types import Counters
from support.messages import raises

AT = 1_795_359_252_194


def selector(text: str, label: str = "revision", **every: str) -> str:
    _, bad = parse_counters(Counters(bad=text, total="all", label=label))
    return bad.selector(("churn-a", "churn-b"), every)


@pytest.mark.parametrize(
    ("written", "asked"),
    [
        ("failed_total", 'failed_total{revision=~"churn-a|churn-b"}'),
        (' failed_total{shop="north"} ', 'failed_total{revision=~"churn-a|churn-b",shop="north"}'),
        ("a:b{}", 'a:b{revision=~"churn-a|churn-b"}'),
        ('f{a="}",b=~"x|y",}', 'f{revision=~"churn-a|churn-b",a="}",b=~"x|y"}'),
    ],
)
def test_the_label_of_the_revision_is_added_to_what_the_user_wrote(written, asked):
    assert selector(written) == asked


def test_labels_that_every_series_must_have_are_added_to_counters_of_users():
    asked = 'failed_total{revision=~"churn-a|churn-b",cluster="eu-1"}'
    assert selector("failed_total", cluster="eu-1") == asked


@pytest.mark.parametrize("wrong", ["", "{a='b'}", "rate(f[5m])", "f + g", "1f", "f{a='b'}[5m]"])
def test_what_is_no_selector_of_one_metric_is_refused(wrong):
    with raises(SpecError, "InvalidSelector"):
        selector(wrong)


def test_a_label_that_is_no_name_is_refused():
    with raises(SpecError, "InvalidSelector", '"or'):
        parse_counters(Counters(bad="f", total="g", label='"or'))


def test_a_cursor_of_two_counters_is_read_as_it_was_written():
    cursor = CustomCounterCursor(
        total=Cursor(at=AT, fresh=frozenset({"0123abcd"})), bad=Cursor(at=AT)
    )
    assert CustomCounterCursor.parse(cursor.text) == cursor
    assert CustomCounterCursor.parse(cursor.total.text) is None
    assert CustomCounterCursor.parse("") is None


@pytest.mark.parametrize(
    "cursor",
    [
        Cursor(at=AT, edges=(0.25, 1.0, 1e-05)),
        Cursor(at=AT, fresh=frozenset({"0123abcd", "fedc0123"}), edges=(2.5,)),
    ],
)
def test_edges_are_part_of_a_cursor(cursor):
    assert Cursor.parse(cursor.text) == cursor


@pytest.mark.parametrize("odd", [f"{AT}|", f"{AT}|.,.", f"{AT}|1e", f"{AT}|0.1|0.2"])
def test_odd_edges_are_no_cursor(odd):
    assert Cursor.parse(odd) is None
