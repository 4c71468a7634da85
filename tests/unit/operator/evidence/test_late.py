"""Prometheus with remote write: the counters of one scrape arrive seconds apart.

A sender keeps several queues and assigns each series to one of them. A queue is sent when it is
full or after a timeout, 5 s by default. Source: `enqueue` and `BatchSendDeadline` in
storage/remote/queue_manager.go of Prometheus 3.5.
"""

import random
from collections import Counter, defaultdict

import pytest
from support.prometheus.asking import Scraped, ask, counts, source_on
from support.prometheus.fleet import CANDIDATE, STABLE

INTERVAL = 5
CODES = ("200", "204", "500", "503")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_every_response_is_counted_whichever_counter_arrives_first(seed):
    chance, story = random.Random(seed), Scraped()
    told, sums, cursor = Counter[tuple[str, str]](), Counter[tuple[str, str]](), ""
    took = defaultdict(lambda: chance.choice((0, 1, 3, 5)))
    told.update({(STABLE, "200"): 10_000, (CANDIDATE, "200"): 70_000})
    before, source = Counter(told), source_on(story.memory)
    for second in range(400):
        if 30 <= second < 350:
            told[chance.choice((STABLE, CANDIDATE)), chance.choice(CODES)] += 3
        if second % INTERVAL == 0:
            for (revision, code), value in told.items():
                late = took[revision, code]
                story.scrape(second, revision, took=late, **{f"c{code}": value})
        story.go(second + 0.5)
        if second < 20 or chance.random() < 0.4:
            continue
        window = ask(source, cursor=cursor)
        cursor = window.cursor
        for revision, (total, bad) in zip((STABLE, CANDIDATE), counts(window), strict=True):
            sums[revision, "total"] += total
            sums[revision, "bad"] += bad
    for revision in (STABLE, CANDIDATE):
        mine = {code: count for (name, code), count in (told - before).items() if name == revision}
        bad = sum(count for code, count in mine.items() if code >= "500")
        assert (sums[revision, "total"], sums[revision, "bad"]) == (sum(mine.values()), bad)
