import json

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sluice_core.types import Arm, GateQuery, Window
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.evidence.envoy import (
    EnvoyCounters,
    EnvoyEvidence,
    count_errors,
    window_since_cursor,
)
from support.messages import assert_message


def question(cursor: str = "") -> GateQuery:
    return GateQuery(
        gate="errors",
        metric="ErrorRate",
        comparison="Relative",
        stable="churn-a",
        candidate="churn-b",
        cursor=cursor,
    )


def counted(a: tuple[int, int], b: tuple[int, int], launch: str = "L1") -> EnvoyCounters:
    arms = {"churn-a": Arm(total=a[0], bad=a[1]), "churn-b": Arm(total=b[0], bad=b[1])}
    return EnvoyCounters(launch=launch, arms=arms)


def look(cursor: str, now: EnvoyCounters) -> Window:
    return window_since_cursor(question(cursor), now)


def counts(window: Window) -> tuple:
    assert window.stable
    assert window.candidate
    return (
        (window.stable.total, window.stable.bad),
        (window.candidate.total, window.candidate.bad),
    )


def test_counting_starts_with_the_first_query():
    assert counts(look("", counted((1000, 7), (10, 1)))) == ((0, 0), (0, 0))


def test_a_window_holds_the_counts_since_the_cursor():
    first = look("", counted((1000, 7), (10, 1)))
    second = look(first.cursor, counted((1100, 9), (22, 4)))
    assert counts(second) == ((100, 2), (12, 3))
    assert counts(look(second.cursor, counted((1100, 9), (22, 4)))) == ((0, 0), (0, 0))


def test_a_repeated_query_returns_the_same_window():
    first = look("", counted((5, 0), (5, 0)))
    now = counted((9, 1), (6, 0))
    assert look(first.cursor, now) == look(first.cursor, now)


def test_after_an_envoy_restart_all_its_counts_are_new():
    before = look("", counted((1000, 7), (10, 1)))
    assert counts(look(before.cursor, counted((2000, 3), (30, 2), launch="L2"))) == (
        (2000, 3),
        (30, 2),
    )


def test_a_revision_whose_counters_were_reset_is_counted_from_zero():
    before = look("", counted((1000, 7), (10, 1)))
    assert counts(look(before.cursor, counted((1010, 7), (4, 2)))) == ((10, 0), (4, 2))


def test_a_revision_unknown_to_envoy_is_an_error_that_keeps_the_cursor():
    now = EnvoyCounters(launch="L1", arms={"churn-a": Arm(total=1, bad=0)})
    window = look("before", now)
    assert_message(window.error, "churn-b")
    assert window.cursor == "before"


def test_an_envoy_without_a_loaded_configuration_is_an_error():
    assert_message(look("", counted((0, 0), (0, 0), launch="")).error, "Envoy")


def test_an_unrecognized_cursor_counts_from_now():
    for cursor in (
        "17",
        "{}",
        "null",
        '{"launch": "L1"}',
        '{"launch": "L1", "counted": {"churn-a": 1}}',
    ):
        assert counts(look(cursor, counted((5, 1), (5, 1)))) == ((0, 0), (0, 0))


def test_counters_are_found_by_name_and_absent_ones_are_zero():
    stats = {
        "cluster_manager.cds.version_text": "L1",
        "cluster.churn-a.upstream_rq_total": 4,
        "cluster.churn-a.upstream_rq_completed": 4,
        "cluster.churn-a.upstream_rq_5xx": 1,
        "cluster.churn-b.upstream_rq_total": 0,
        "cluster.other.upstream_rq_total": 9,
    }
    found = count_errors(stats, ["churn-a", "churn-b", "churn-c"])
    assert found == counted((4, 1), (0, 0))


GROWTH = st.lists(
    st.tuples(st.integers(0, 50), st.integers(0, 50), st.integers(0, 50), st.integers(0, 50)),
    max_size=12,
)


@pytest.mark.slow
@given(GROWTH)
def test_windows_add_up_to_all_that_was_counted_even_if_bad_is_read_before_total(growth):
    """When the counters are read, the one for failed responses may be ahead of the total."""
    cursor = look("", counted((0, 0), (0, 0))).cursor
    totals = [0, 0, 0, 0]
    now = [0, 0, 0, 0]
    for step in growth:
        now = [a + b for a, b in zip(now, step, strict=True)]
        window = look(cursor, counted((now[0], now[1]), (now[2], now[3])))
        (a, bad_a), (b, bad_b) = counts(window)
        assert bad_a <= a
        assert bad_b <= b
        totals = [x + y for x, y in zip(totals, (a, bad_a, b, bad_b), strict=True)]
        cursor = window.cursor
    end = look(cursor, counted((now[0] + 10_000, now[1]), (now[2] + 10_000, now[3])))
    (a, bad_a), (b, bad_b) = counts(end)
    assert [totals[0] + a, totals[1] + bad_a] == [now[0] + 10_000, now[1]]
    assert [totals[2] + b, totals[3] + bad_b] == [now[2] + 10_000, now[3]]


def test_an_unavailable_envoy_is_an_error_that_keeps_the_cursor():
    source = EnvoyEvidence(f"http://127.0.0.1:{PortPool().acquire()}")
    cursor = json.dumps({"launch": "L1", "counted": {}})
    (window,) = source.windows("churn", (question(cursor),))
    assert_message(window.error, "http://127.0.0.1", mask=[r"Errno \d+"])
    assert window.cursor == cursor
    assert source.windows("churn", ()) == ()
    source.close()
