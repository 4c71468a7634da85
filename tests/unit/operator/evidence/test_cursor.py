import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_operator.evidence.prometheus.counters import Cursor
from support.conditions import count_if

IDS = st.frozensets(st.integers(0, 2**32 - 1).map(lambda number: f"{number:08x}"), max_size=20)


@given(st.integers(10**11, 10**14 - 1), IDS)
def test_a_cursor_round_trips(at, fresh):
    cursor = Cursor(at=at, fresh=fresh)
    assert Cursor.parse(cursor.text) == cursor


@pytest.mark.at_least(parsed=10)
@given(st.text() | st.from_regex(r"[0-9]{12,14}(;[0-9a-f]{7,8})?", fullmatch=True))
def test_any_text_parses_to_a_cursor_or_none(text):
    cursor = Cursor.parse(text)
    if count_if("parsed", cursor is not None):
        assert Cursor.parse(cursor.text) == cursor


def test_cursors_of_other_sources_parse_to_none():
    for text in (
        "",
        "17",
        "3,4",
        '{"launch":"L1"}',
        "churn-a=3",
        "1795359252194;",
        "1795359252194;x",
    ):
        assert Cursor.parse(text) is None
