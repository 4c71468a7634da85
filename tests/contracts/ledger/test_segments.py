"""Counts by segment and by user are the same in every ledger implementation."""

import random
from collections import Counter
from dataclasses import replace

import pytest
from sluice_ledger.blocks import BlockLedger, PredictionBlock, expand_blocks
from sluice_ledger.errors import RefusedError
from sluice_ledger.queries import CohortOutcomesQuery, PairedOutcomesQuery
from sluice_ledger.records import KpiDefinition, Target
from sluice_ledger.segments import (
    SegmentPolicy,
    build_segment_key,
    read_segment_policy,
    request_segments,
)
from support.ledger.outcomes import (
    cohort_errors,
    cohort_segments,
    paired_errors,
    paired_outcomes,
    paired_segments,
    worth_outcomes,
)
from support.ledger.rows import answered, happened, truth

STABLE, CANDIDATE = "churn-a", "churn-b"
COLUMN = 'région "a"'


def tags(name, defined_by=CANDIDATE):
    return {build_segment_key(defined_by, COLUMN): name}


def pairs(cursor=0, stable=STABLE, candidate=CANDIDATE):
    return PairedOutcomesQuery(
        deployment="churn", stable=stable, candidate=candidate, cursor=cursor
    )


def due(revision, cursor=0, users_since=None):
    return CohortOutcomesQuery(
        deployment="churn",
        revision=revision,
        maturity_seconds=60,
        cursor=cursor,
        users_since=users_since,
    )


def append_block(ledger, request_id, names, subject=None, revision=CANDIDATE):
    block = PredictionBlock(
        request_id=request_id,
        first_row=0,
        deployment="churn",
        revision=revision,
        predictions=["1"] * len(names),
        confidences=None,
        mirrored=False,
        at=1.0,
        segments=tags(names),
        subject=subject,
    )
    if isinstance(ledger, BlockLedger):
        return ledger.append_blocks([block])
    return ledger.append_predictions(expand_blocks([block]))


@pytest.mark.parametrize(("stable", "candidate"), [(STABLE, CANDIDATE), (CANDIDATE, STABLE)])
def test_windows_of_pairs_add_up_by_segment_in_any_order_of_arrival(ledger, stable, candidate):
    dice, arrivals, expected = random.Random(1), [], Counter()
    for number in range(120):
        request, name = f"r{number}", dice.choice(["north", "süd", "(absent)", None])
        old, new, label = (dice.randrange(3) for _ in range(3))
        own = tags(name, candidate) if name else None
        arrivals.append(answered(request, stable, str(old), segments=tags("stable's", stable)))
        arrivals.append(answered(request, candidate, str(new), segments=own, mirrored=True))
        if number % 4:
            arrivals.append(truth(request, str(label)))
            expected[name, "worse"] += old == label != new
            expected[name, "better"] += new == label != old
            expected[name, "error"] += abs(new - label)
            expected[name, "products"] += abs(new - label) * abs(old - label)
        expected[name, "labelled" if number % 4 else "unlabelled"] += 1
    dice.shuffle(arrivals)

    found, cursor = Counter(), 0
    for start in range(0, len(arrivals), 70):
        part = arrivals[start : start + 70]
        ledger.append_labels([one for one in part if hasattr(one, "label")])
        ledger.append_predictions([one for one in part if not hasattr(one, "label")] * 2)
        window = paired_segments(ledger, pairs(cursor, stable, candidate), [COLUMN, "untagged"])
        outcomes = paired_outcomes(ledger, "churn", stable, candidate, cursor)
        assert (window.total.worse, window.cursor) == (outcomes.worse, outcomes.cursor)
        assert window.total.sums == paired_errors(ledger, pairs(cursor, stable, candidate)).sums
        cursor = window.cursor
        for name, one in window.columns[COLUMN].items():
            found.update(
                {(name, key): getattr(one, key) for key in ("worse", "better", "labelled")}
            )
            found[name, "error"] += one.sums.candidate.total
            found[name, "products"] += one.sums.products
    found.update({(name, "unlabelled"): n.unlabelled for name, n in window.columns[COLUMN].items()})

    assert found == Counter({key: count for key, count in expected.items() if key[0]})
    assert (window.columns["untagged"], window.total.unlabelled) == ({}, 30)


def test_a_corrected_label_changes_its_segment_only_for_gates_that_have_not_counted_it(
    ledger, world
):
    both = [answered("r", STABLE, "1"), answered("r", CANDIDATE, "4", segments=tags("north"))]
    ledger.append_predictions(both)
    ledger.append_labels([truth("r", "1")])
    cursor = ledger.last_arrival()
    ledger.append_labels([truth("r", "4", correction=True)])
    world.clock.turn(100)

    north = paired_segments(ledger, pairs(), [COLUMN], highest=2).columns[COLUMN]["north"]
    cohort = cohort_segments(ledger, due(CANDIDATE), CANDIDATE, [COLUMN]).columns[COLUMN]["north"]

    assert (north.worse, north.better) == (0, 1)
    assert (north.sums.stable.total, north.sums.candidate.total) == (2, 0)
    assert (cohort.labelled, cohort.wrong, cohort.sums.total) == (1, 0, 0)
    assert paired_segments(ledger, pairs(cursor), [COLUMN]).columns == {COLUMN: {}}


def test_cohorts_count_large_requests_and_timely_labels_by_segment(ledger, world):
    target = Target(deployment="churn", revision=STABLE, classes=("0", "1"))
    ledger.declare_targets([target])
    append_block(ledger, "large", ["north", "south", "south"] * 200, revision=STABLE)
    ledger.append_predictions([answered("untagged"), answered("own", segments=tags("x", STABLE))])
    ledger.append_labels([truth("large", "no", row=300), truth("large", "yes", row=301)])
    world.clock.turn(100)
    ledger.append_labels([truth("large", "no", row=302)])

    found = cohort_segments(ledger, due(STABLE), CANDIDATE, [COLUMN])

    counts = {k: (n.unlabelled, n.labelled, n.wrong) for k, n in found.columns[COLUMN].items()}
    assert counts == {"north": (199, 1, 1), "south": (399, 1, 0)}
    assert (found.total.matured, found.classifiers) == (602, (STABLE,))
    again = cohort_segments(ledger, due(STABLE, found.cursor), CANDIDATE, [COLUMN])
    assert again.columns == {COLUMN: {}}
    labelled = ledger.read_labelled("churn", STABLE, 0).answers
    assert [one.segments for one in labelled] == [tags("north"), tags("south"), tags("south")]


def test_each_user_counts_once_after_the_given_tick(ledger, world):
    def request(name, subject, revision=CANDIDATE, **other):
        return answered(name, revision, "3", subject=subject, segments=tags("north"), **other)

    ledger.append_predictions([request("before", "ann")])
    since = ledger.present_tick()
    world.clock.turn(10)
    ledger.append_predictions(
        [
            request("copy", "ann", mirrored=True),
            *(request(f"ann{number}", "ann") for number in range(3)),
            request("bob-stable", "bob", STABLE),
            *(request(f"anonymous{number}", None) for number in range(2)),
        ]
    )
    append_block(ledger, "large", ["south"] * 600, subject="cy")
    append_block(ledger, "small", ["south"] * 3, subject="dee")
    world.clock.turn(10)
    ledger.append_predictions([request("ann3", "ann"), request("bob", "bob"), request("cy", "cy")])
    ledger.append_labels([truth(name) for name in ("ann0", "ann1", "ann3", "bob", "anonymous0")])
    ledger.append_labels([truth("large", row=599)])
    ledger.append_events([happened("e0", "ann0", 5.0), happened("e1", "ann1", 7.0)])
    world.clock.turn(100)
    query = due(CANDIDATE, since, since)

    once, errors = ledger.query(query), cohort_errors(ledger, query)
    worth = worth_outcomes(ledger, query, KpiDefinition(name="purchase"))
    segments = cohort_segments(ledger, query, CANDIDATE, [COLUMN])
    every = ledger.query(replace(query, users_since=None))

    assert (once.matured, once.labelled, once.wrong, once.users) == (5, 2, 2, 3)
    assert (errors.matured, errors.sums.total, errors.users) == (5, 4, 3)
    assert (worth.count, worth.total) == (5, 5)
    assert {k: n.matured for k, n in segments.columns[COLUMN].items()} == {"north": 3, "south": 2}
    assert segments.total.users == 3
    assert (every.matured, every.labelled, every.users) == (611, 6, 0)


def test_a_policy_reaches_both_revisions_and_only_an_overlong_segment_is_rejected(ledger):
    who = {"stable": STABLE, "candidate": CANDIDATE}
    request_segments(ledger, "churn", **who, columns=["b", "a"])
    policy = SegmentPolicy(defined_by=CANDIDATE, columns=("a", "b"))
    assert [read_segment_policy(ledger, "churn", one) for one in who.values()] == [policy] * 2
    request_segments(ledger, "churn", **who, columns=[])
    assert read_segment_policy(ledger, "churn", STABLE) is None

    with pytest.raises(RefusedError) as error:
        append_block(ledger, "r", ["north", "x" * 65])
    assert [one.index for one in error.value.refusals] == [1]
    assert ledger.last_arrival() == 1
