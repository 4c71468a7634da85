"""Slow responses, counted from Envoy's histograms."""

from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.types import Arm, CategoryCounts, GateQuery, Window
from sluice_kube.errors import ExternalError
from sluice_operator.backend.local.free_ports import PortPool
from sluice_operator.evidence.envoy import (
    EnvoyCounters,
    EnvoyEvidence,
    count_slow_requests,
    parse_stats,
    window_from_stats,
)
from support.messages import assert_message, raises

LAUNCH = "cluster_manager.cds.version_text"


def histogram(revision: str, **cumulative: int) -> dict[str, object]:
    buckets = [
        {"upper_bound": float(edge[1:]), "interval": 0, "cumulative": count}
        for edge, count in cumulative.items()
    ]
    return {"name": f"cluster.{revision}.upstream_rq_time", "buckets": buckets}


def answer(*histograms: dict[str, object]) -> dict[str, object]:
    counters = [
        {"name": LAUNCH, "value": "L1"},
        {"name": "cluster.churn-a.upstream_rq_total", "value": 12},
        {"name": "cluster.churn-b.upstream_rq_total", "value": 0},
    ]
    return {"stats": [*counters, {"histograms": list(histograms)}]}


STATS = parse_stats(answer(histogram("churn-a", _100=5, _250=9, _10000=12)))


def test_responses_above_the_edge_are_slow_and_an_idle_revision_has_none():
    assert count_slow_requests(STATS, ["churn-a", "churn-b", "churn-c"], 0.25) == EnvoyCounters(
        launch="L1", arms={"churn-a": Arm(total=12, bad=3), "churn-b": Arm(total=0, bad=0)}
    )


def test_a_threshold_between_two_edges_is_rejected_with_both():
    with raises(ExternalError, "ThresholdNotABucket", 0.2, 0.1, 0.25):
        count_slow_requests(STATS, ["churn-a"], 0.2)


def test_a_threshold_above_all_edges_is_rejected_with_the_last():
    with raises(ExternalError, "ThresholdNotABucket", 10):
        count_slow_requests(STATS, ["churn-a"], 60)


def test_any_threshold_is_accepted_before_the_first_response():
    assert count_slow_requests(parse_stats(answer()), ["churn-b"], 0.2).arms == {
        "churn-b": Arm(total=0, bad=0)
    }


@pytest.mark.parametrize(
    ("metric", "counters"),
    [
        ("ErrorRate", "(upstream_rq_completed|upstream_rq_4xx|upstream_rq_5xx)"),
        ("LatencyExceedance", "(upstream_rq_time|upstream_rq_timeout)"),
        ("SampleRatio", "upstream_rq_completed"),
    ],
)
def test_the_query_of_a_gate_is_an_envoy_admin_path(metric, counters):
    source = EnvoyEvidence(f"http://127.0.0.1:{PortPool().acquire()}")
    question = GateQuery(
        gate="g",
        metric=metric,
        comparison="Relative",
        stable="churn-a",
        candidate="churn-b",
        threshold=timedelta(seconds=1),
    )
    path = source.format_query(question)
    assert path.startswith("/stats?histogram_buckets=cumulative&filter=^cluster")
    assert path.endswith(rf"\.(churn-a|churn-b)\.{counters}$")
    source.close()


def latency(cursor: str = "") -> GateQuery:
    return GateQuery(
        gate="g",
        metric="LatencyExceedance",
        comparison="Relative",
        stable="churn-a",
        candidate="churn-b",
        cursor=cursor,
    )


def told(cursor: str, a: tuple[int, ...], b: tuple[int, ...]) -> Window:
    """Return the window for cumulative response counts at 50, 100, 250 and 500 ms, and in total."""
    names = ("_50", "_100", "_250", "_500", "_10000")
    both = (
        histogram(revision, **dict(zip(names, counts, strict=True)))
        for revision, counts in (("churn-a", a), ("churn-b", b))
    )
    return window_from_stats(latency(cursor), parse_stats(answer(*both)))


NONE = (0,) * 5


def test_without_a_threshold_edges_near_the_stable_p99_are_kept():
    first = told("", (800, 900, 990, 1000, 1000), NONE)
    second = told(first.cursor, (800, 900, 990, 1000, 1010), (3, 3, 5, 9, 10))
    third = told(second.cursor, (800, 900, 990, 1000, 1010), (3, 3, 5, 9, 12))

    assert first.table == CategoryCounts(
        names=("0.25", "0.1", "0.5", "0.05", "10"), stable=NONE, candidate=NONE
    )
    assert second.stable == Arm(total=10, bad=10)
    assert second.candidate == Arm(total=10, bad=5)
    assert second.table
    assert second.table.names == first.table.names
    assert second.table.stable == (10, 10, 10, 10, 0)
    assert second.table.candidate == (5, 7, 1, 7, 0)
    assert third.candidate == Arm(total=2, bad=2)
    assert third.table
    assert third.table.candidate == (2, 2, 2, 2, 0)


def test_after_an_envoy_restart_every_edge_counts_from_zero():
    first = told("", (800, 900, 990, 1000, 1000), (50, 50, 50, 60, 70))
    anew = told(first.cursor.replace("L1", "L0"), (1, 1, 2, 2, 2), (0, 0, 3, 4, 4))
    assert anew.candidate == Arm(total=4, bad=1)
    assert anew.table
    assert anew.table.candidate == (1, 4, 0, 4, 0)


def test_without_stable_responses_no_edge_can_be_chosen():
    window = told("", NONE, NONE)
    assert_message(window.error, "threshold")
    assert window.cursor == ""


def test_a_cursor_whose_counts_do_not_fit_its_edges_counts_from_now():
    odd = '{"launch":"L1","counted":{"churn-a":[5,1],"churn-b":[5,1]},"edges":[0.25,0.1]}'
    window = told(odd, (800, 900, 990, 1000, 1000), NONE)
    assert not window.error
    assert window.stable == Arm(total=0, bad=0)


def read_candidate(cursor: str, fast: int, total: int, rejected: int, launch: str = "L1") -> Window:
    """Read a gate with a threshold of 100 ms, from the candidate's cumulative counts."""
    stats = parse_stats(answer(histogram("churn-b", _100=fast, _10000=total)))
    values = {**stats.values, LAUNCH: launch, "cluster.churn-b.upstream_rq_4xx": rejected}
    query = replace(latency(cursor), threshold=timedelta(milliseconds=100))
    return window_from_stats(query, replace(stats, values=values))


def test_rejected_requests_do_not_count_as_fast_responses():
    first = read_candidate("", 50, 50, rejected=40)
    assert read_candidate(first.cursor, 140, 150, rejected=130).candidate == Arm(total=10, bad=10)


def test_slow_rejections_alone_are_no_samples():
    first = read_candidate("", 0, 0, rejected=0)
    assert read_candidate(first.cursor, 95, 100, rejected=100).candidate == Arm(total=0, bad=0)


def test_rejections_that_the_histogram_lacks_are_subtracted_once_it_has_them():
    first = read_candidate("", 0, 0, rejected=0)
    early = read_candidate(first.cursor, 5, 5, rejected=30)
    late = read_candidate(early.cursor, 38, 40, rejected=30)
    assert (early.candidate, late.candidate) == (Arm(total=0, bad=0), Arm(total=10, bad=2))


def test_rejections_are_subtracted_from_zero_after_a_restart():
    first = read_candidate("", 500, 500, rejected=400)
    assert read_candidate(first.cursor, 9, 10, 6, launch="L2").candidate == Arm(total=4, bad=1)


def test_a_cursor_of_an_earlier_release_subtracts_no_past_rejections():
    cursor = '{"launch":"L1","counted":{"churn-a":[0,0],"churn-b":[500,0]}}'
    assert read_candidate(cursor, 509, 510, rejected=400).candidate == Arm(total=10, bad=1)


def test_rejections_are_subtracted_at_automatically_chosen_edges():
    stable = histogram("churn-a", _50=800, _100=990, _10000=1000)
    first = window_from_stats(latency(), parse_stats(answer(stable)))
    stats = parse_stats(answer(stable, histogram("churn-b", _50=0, _100=19, _10000=20)))
    values = {**stats.values, "cluster.churn-b.upstream_rq_4xx": 17}
    window = window_from_stats(latency(first.cursor), replace(stats, values=values))
    assert window.candidate == Arm(total=3, bad=1)
    assert window.table
    assert max(window.table.candidate) == 3
