"""Two Prometheus replicas scrape the same processes, and a querier deduplicates their series.

Thanos chooses a replica separately for each series and each query: the one that saw the series
first in the queried range. Source: `dedupSeriesIterator` in pkg/dedup/iter.go of Thanos 0.43.
"""

import random
from collections import Counter

import pytest
from support.prometheus.asking import Scraped, ask, counts, source_on
from support.prometheus.fleet import CANDIDATE, STABLE
from support.prometheus.memory import WATCHER, Querier

INTERVAL = 5
MOST_IN_AN_INTERVAL = 3 * INTERVAL


def both_watch(memory: Querier, time: int, told: Counter[tuple[str, str]]) -> None:
    """Scrape with one replica every 5 s, and with the other 2 s later."""
    step = (time - 1_800_000_000_000) // 1000 % INTERVAL
    if step not in {0, 2}:
        return
    for (revision, code), value in told.items():
        labels = {"model_internal": f"{revision}_1", "code": code, WATCHER: str(step)}
        memory.add("seldon_model_infer_total", labels, time, value)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_no_request_counts_twice_whichever_replica_saw_a_series_first(seed):
    """Requests in the same scrape as a new status code may be missed, but failures never are."""
    chance, memory = random.Random(seed), Querier()
    told = Counter({(STABLE, "200"): 10_000, (CANDIDATE, "200"): 70_000})
    before, sums, cursor = Counter(told), Counter[tuple[str, str]](), ""
    source = source_on(memory)
    for second in range(400):
        if 30 <= second < 350:
            told[chance.choice((STABLE, CANDIDATE)), chance.choice(("200", "200", "204"))] += 3
            if chance.random() < 0.02:
                told[CANDIDATE, chance.choice(("500", "503", "504"))] += 1
        both_watch(memory, memory.now, told)
        memory.now += 1000
        if second >= 20 and chance.random() < 0.4:
            window = ask(source, cursor=cursor)
            cursor = window.cursor
            for revision, (total, bad) in zip((STABLE, CANDIDATE), counts(window), strict=True):
                sums[revision, "total"] += total
                sums[revision, "bad"] += bad
    for revision in (STABLE, CANDIDATE):
        mine = {code: count for (name, code), count in (told - before).items() if name == revision}
        missing = sum(mine.values()) - sums[revision, "total"]
        assert 0 <= missing <= MOST_IN_AN_INTERVAL
        assert sums[revision, "bad"] == sum(mine[code] for code in mine if code >= "500")


def test_a_first_failure_does_not_recount_earlier_responses():
    story = Scraped()
    for second in range(0, 40, 5):
        story.both(second, 1000 + second, 1000 + second)
    story.go(36)
    source = source_on(story.memory)
    cursor = ask(source).cursor
    story.both(40, 1040, 1040)
    story.scrape(42.5, CANDIDATE, c500=1)  # seen by the other replica
    for second in (45, 50, 55, 60):
        story.both(second, 1000 + second, 1000 + second)
        story.scrape(second, CANDIDATE, c500=1)
    story.go(62)
    assert counts(ask(source, cursor=cursor)) == ((25, 0), (26, 1))
