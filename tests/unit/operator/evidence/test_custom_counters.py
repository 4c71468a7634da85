import pytest
from sluice_core.errors import SpecError
from sluice_core.types import Counters
from sluice_operator.evidence.prometheus.counters import Cursor
from sluice_operator.evidence.prometheus.counting import CustomCounterCursor, parse_counters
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
def test_the_revision_label_is_added_to_the_users_selector(written, asked):
    assert selector(written) == asked


def test_required_labels_are_added_to_custom_counters():
    asked = 'failed_total{revision=~"churn-a|churn-b",cluster="eu-1"}'
    assert selector("failed_total", cluster="eu-1") == asked


@pytest.mark.parametrize("wrong", ["", "{a='b'}", "rate(f[5m])", "f + g", "1f", "f{a='b'}[5m]"])
def test_anything_but_a_single_metric_selector_is_rejected(wrong):
    with raises(SpecError, "InvalidSelector"):
        selector(wrong)


def test_an_invalid_label_name_is_rejected():
    with raises(SpecError, "InvalidSelector", '"or'):
        parse_counters(Counters(bad="f", total="g", label='"or'))


def test_a_cursor_of_two_counters_round_trips():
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
def test_a_cursor_with_invalid_edges_parses_to_none(odd):
    assert Cursor.parse(odd) is None
