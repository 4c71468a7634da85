"""Relative gates compare the same period, although each Pod is scraped at its own moment."""

from dataclasses import replace
from math import isfinite
from statistics import median

import pytest
from sluice_core.types import Arm, Verdict
from support.prometheus.asking import Scraped, ask, counts, source_on
from support.prometheus.fleet import CANDIDATE, STABLE
from support.prometheus.staggered import Canary, judge_in_memory


def find_delay(canary: Canary, poll: int) -> float:
    runs = judge_in_memory(canary, 3, poll)
    assert {run.evidence.verdict for run in runs} == {Verdict.HARM}
    return median(run.seconds for run in runs)


def count_rollbacks(canary: Canary, runs: int = 4, **edit: object) -> int:
    return sum(
        one.evidence.verdict is Verdict.HARM for one in judge_in_memory(canary, runs, **edit)
    )


@pytest.mark.parametrize(
    ("interval", "poll", "edit"),
    [
        (5, 2, {"offset": 0.5}),
        (15, 5, {"offset": 0.5}),
        (60, 10, {"pods": (3, 2)}),
        (15, 40, {"pods": (2, 3)}),
        (15, 5, {"pods": (2, 2), "missed": 0.1, "churns": True}),
        (15, 5, {"offset": 0.5, "metric": "LatencyExceedance"}),
        (15, 5, {"offset": 0.5, "metric": "RejectionRate", "factor": 40.0}),
        (15, 5, {"offset": 0.5, "metric": "Counters"}),
        (15, 15, {"offset": 0.5, "burst": 10, "surge": (30, 3.0)}),
    ],
)
def test_a_bad_candidate_is_found_within_twice_the_time_of_aligned_scrapes(interval, poll, edit):
    canary = replace(Canary(interval=interval, seconds=300, factor=10.0), **edit)
    aligned = replace(canary, offset=0.0)
    assert find_delay(canary, poll) <= 2 * find_delay(aligned, poll)


@pytest.mark.parametrize(
    "edit",
    [
        {"incident": (10, 200.0), "offset": 0.1},
        {"incident": (10, 200.0), "metric": "LatencyExceedance", "offset": 0.1},
        {"incident": (10, 200.0), "metric": "Counters", "offset": 0.1},
        {"incident": (100, 20.0), "step": 50, "pods": (2, 2), "churns": True},
    ],
)
def test_an_incident_of_both_revisions_is_no_harm(edit):
    canary = replace(Canary(interval=30, seconds=240, rate=200.0), **edit)
    assert count_rollbacks(canary, poll=15, maxBurst=1) == 0


@pytest.mark.parametrize(("received", "rollbacks"), [(1.0, 0), (0.5, 4)])
def test_a_change_of_load_is_no_sample_ratio_mismatch_but_lost_requests_are(received, rollbacks):
    canary = Canary(interval=30, seconds=300, metric="SampleRatio", rate=200.0, surge=(70, 3.0))
    assert count_rollbacks(replace(canary, received=received), poll=15) == rollbacks


@pytest.mark.parametrize("lag", [4, 19])
@pytest.mark.parametrize(("received", "verdict"), [(1.0, Verdict.SAFE), (0.5, Verdict.HARM)])
def test_the_sample_ratio_is_judged_behind_a_prometheus_pair(lag, received, verdict):
    canary = Canary(interval=30, seconds=300, metric="SampleRatio", rate=200.0, pods=(2, 2))
    runs = judge_in_memory(replace(canary, lag=lag, received=received), 3)
    assert {run.evidence.verdict for run in runs} == {verdict}


def test_an_equal_candidate_becomes_safe():
    runs = judge_in_memory(Canary(interval=15, seconds=600, rate=800.0, pods=(2, 2)), 2, 15)
    assert all(isfinite(run.safe_after) for run in runs)


@pytest.fixture
def story() -> Scraped:
    """Stable is scraped at 0, 15, 30 and 45 s, and the candidate 6 s after it."""
    story = Scraped()
    for number in range(4):
        story.scrape(15 * number, STABLE, c200=900 * number, c500=0)
        story.scrape(15 * number + 6, CANDIDATE, c200=70 * number, c500=30 * number)
    return story


def test_a_new_operator_continues_from_a_released_cursor_at_a_scrape_of_stable(story):
    cursor, found = str(story.at(15)), []
    for second in range(16, 55, 3):
        story.go(second)
        window = ask(source_on(story.memory), cursor=cursor)
        cursor = window.cursor
        found.append(counts(window))
    assert [one for one in found if one != ((0, 0), (0, 0))] == [((900, 0), (200, 60))]


@pytest.mark.parametrize(("bad", "is_unsteady"), [(500, True), (5, False)])
def test_the_end_of_a_shared_incident_proves_no_safety(bad, is_unsteady):
    story = Scraped()
    for number, failed in enumerate((0, 0, 5000, 5050)):
        story.scrape(15 * number, STABLE, c200=10_000 * number, c500=failed)
    for number, failed in enumerate((0, bad, bad + 5)):
        story.scrape(15 * number + 12, CANDIDATE, c200=1000 * number, c500=failed)
    story.go(46)
    window = ask(source_on(story.memory), cursor=str(story.at(27)))
    assert counts(window) == ((15_000, 5000), (1005, 5))
    assert window.offset.is_unsteady == is_unsteady


def test_a_restart_of_stable_does_not_hide_its_part_of_an_incident():
    story = Scraped()
    for number, (good, bad) in enumerate(
        ((0, 0), (9000, 900), (18_000, 1800), (900, 0), (9900, 0))
    ):
        story.scrape(15 * number, STABLE, c200=good, c500=bad)
    for number, bad in enumerate((0, 100, 200, 250)):
        story.scrape(15 * number + 1, CANDIDATE, c200=1000 * number, c500=bad)
    story.go(61)
    window = ask(source_on(story.memory), cursor=str(story.at(31)))
    assert counts(window) == ((900, 0), (1050, 50))
    assert window.offset.nearby_bad[0] / 900 >= 50 / 1050


def test_a_waiting_window_reports_the_newest_errors_of_stable(story):
    story.scrape(60, STABLE, c200=2700, c500=900)
    story.go(61)
    window = ask(source_on(story.memory), cursor=str(story.at(51)))
    assert counts(window) == ((0, 0), (0, 0))
    assert window.offset.latest == Arm(total=900, bad=900)


def test_a_revision_that_is_no_longer_scraped_is_reported(story):
    story.scrape(150, CANDIDATE, c200=900, c500=300)
    story.go(151)
    source = source_on(story.memory)
    last = ask(source, cursor=str(story.at(36)))
    assert "still scraped" in ask(source, cursor=last.cursor).error
