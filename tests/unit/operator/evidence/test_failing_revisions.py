"""Which revisions have enough failures to be reconciled urgently."""

from array import array

import pytest
from sluice_operator.evidence.prometheus.client import PrometheusClient
from sluice_operator.evidence.prometheus.counters import CounterGroup, Series
from sluice_operator.evidence.prometheus.queries import SELDON_V2, ErrorQuery
from sluice_operator.evidence.prometheus.sample_cache import find_failing_revisions
from sluice_operator.evidence.prometheus.settings import PrometheusConfig
from sluice_operator.evidence.prometheus.source import PrometheusCache, PrometheusEvidence
from support.prometheus.asking import Scraped, ask, source_on
from support.prometheus.fleet import CANDIDATE, STABLE

METER = ErrorQuery(SELDON_V2.requests)


def group(
    good: list[float], failed: list[float], invalid: frozenset[int] = frozenset()
) -> CounterGroup:
    times = array("q", range(1000, 1000 + 1000 * len(good), 1000))
    return CounterGroup(
        labels=(),
        members={
            "200": Series(labels=(), times=times, values=array("d", good)),
            "500": Series(labels=(), times=times, values=array("d", failed)),
        },
        newest=times[-1],
        invalid=invalid,
    )


def out(**groups: CounterGroup) -> tuple[str, ...]:
    return find_failing_revisions(groups, {name: (mine,) for name, mine in groups.items()}, METER)


def test_a_small_arm_with_50_percent_errors_precedes_a_large_one_with_as_many_errors():
    small, large = group([0, 25], [0, 25]), group([0, 90_000], [0, 25])
    assert out(large=large, small=small) == ("small", "large")


@pytest.mark.parametrize(
    "quiet",
    [
        group([0, 500], [7, 7]),
        group([500], [9]),
        group([500, 10], [9, 5]),
        group([0, float("nan")], [0, 9], invalid=frozenset({2000})),
    ],
    ids=["no failures", "first scrape", "begun anew", "nonsense"],
)
def test_counts_without_new_valid_failures_are_not_urgent(quiet):
    assert out(quiet=quiet) == ()


def test_the_worst_come_first():
    many = {f"r{number:03d}": group([0, 10], [0, number]) for number in range(1, 60)}
    assert out(**many) == tuple(sorted(many, reverse=True))


def test_a_fetch_reports_failing_revisions_once():
    story = Scraped()
    story.both(1, stable=1000, candidate=10)
    story.go(2)
    api = PrometheusClient(
        PrometheusConfig(url="http://prometheus.test"), story.memory, story.memory.monotonic
    )
    shared = PrometheusCache(api, refresh_seconds=0, warm_seconds=0)
    source = PrometheusEvidence(shared, SELDON_V2)
    begin = ask(source).cursor
    assert shared.failing_revisions() == ()
    story.scrape(6, STABLE, c200=1040, c500=0)
    story.scrape(6, CANDIDATE, c200=12, c500=0)
    story.scrape(11, STABLE, c200=1080, c500=0)
    story.scrape(11, CANDIDATE, c200=12, c500=9)
    story.go(12)
    ask(source, cursor=begin)
    assert (shared.failing_revisions(), shared.failing_revisions()) == ((CANDIDATE,), ())


def test_cached_samples_give_the_same_window_as_a_fresh_fetch():
    story = Scraped()
    story.both(1, stable=1000, candidate=10)
    story.go(2)
    kept, begin = source_on(story.memory), ask(source_on(story.memory)).cursor
    for second in (6, 11):
        story.both(second, stable=1000 + second, candidate=10 + second)
        story.go(second + 1)
        seen = ask(kept, cursor=begin)
    assert seen == ask(source_on(story.memory), cursor=begin)
