"""The pair log reports each pair once, and then every change to its label."""

import random
from collections import Counter
from dataclasses import replace

import pytest
from sluice_ledger import pair_pages
from sluice_ledger.aggregate import pair_chunks
from sluice_ledger.blocks import PredictionBlock
from sluice_ledger.records import Label, Prediction, Target
from support.ledger.outcomes import paired_outcomes
from support.ledger.pair_log import CANDIDATE, STABLE, list_changes, paired, read_log
from support.ledger.rows import answered, truth

TOWN = f"{CANDIDATE}/town"


def declare(ledger, revision, classes):
    """Declare classes that are separated by spaces. A leading quote makes them strings."""
    if classes is not None:
        names, are_texts = tuple(classes.lstrip("'").split()), classes.startswith("'")
        target = Target(deployment="churn", revision=revision, classes=names, are_texts=are_texts)
        ledger.declare_targets([target])


def test_a_pair_its_label_and_each_correction_have_one_entry(ledger, world):
    ledger.append_predictions([answered("r", CANDIDATE, "0", segments={TOWN: "Ulm"})])
    assert list_changes(read_log(ledger)) == []
    world.clock.turn(10)
    ledger.append_predictions([answered("r", STABLE, "1", confidence=1 / 3)])
    tick = ledger.present_tick()
    for label in ("1", "0", "1"):
        world.clock.turn(20)
        ledger.append_labels([truth("r", label, correction=True)])
    world.clock.turn(10)
    page = read_log(ledger, columns=("town", "age"))
    changes = [(True, None, None), (False, None, "1"), (False, "1", "0"), (False, "0", "1")]
    assert list_changes(page) == changes
    assert (page.ticks, page.delays, page.tick) == ((tick,) * 4, (0, 2, 4, 6), tick + 7)
    assert (page.stable, page.candidate) == (("1",) * 4, ("0",) * 4)
    assert (page.stable_confidences, page.candidate_confidences) == ((1 / 3,) * 4, (0.9,) * 4)
    assert page.segments == {"town": ("Ulm",) * 4, "age": (None,) * 4}


def test_a_new_pair_has_the_label_that_arrived_before_it(ledger):
    ledger.append_labels([truth("r", "1"), truth("r", "0", correction=True)])
    ledger.append_predictions(paired("r"))
    assert list_changes(read_log(ledger)) == [(True, None, "0")]


def test_a_reader_past_a_label_sees_its_correction_but_no_duplicate_or_conflict(ledger):
    ledger.append_predictions(paired("r"))
    ledger.append_labels([truth("r")])
    cursor = read_log(ledger).cursor
    ledger.append_predictions(paired("r"))
    ledger.append_labels([truth("r", "yes"), truth("r", "0"), truth("r", "0", correction=True)])
    assert list_changes(read_log(ledger, cursor=cursor)) == [(False, "1", "0")]


def test_a_retried_rollout_ignores_the_labels_of_earlier_pairs(ledger):
    ledger.append_predictions([answered("half"), *paired("old")])
    since = ledger.last_arrival()
    ledger.append_predictions([answered("half", CANDIDATE)])
    ledger.append_labels([truth("old", "0"), truth("half", "1")])
    assert list_changes(read_log(ledger, since=since)) == [(True, None, None), (False, None, "1")]


def test_either_revision_can_be_stable_and_a_third_is_separate(ledger):
    tags = {f"{STABLE}/town": "Ulm"}
    ledger.append_predictions([*paired("r", segments=tags), answered("r", "churn-c", "2")])
    page = read_log(ledger, stable=CANDIDATE, candidate=STABLE, columns=("town",))
    assert (page.stable, page.candidate, page.segments) == (("0",), ("1",), {"town": ("Ulm",)})


@pytest.mark.parametrize(
    ("classes", "recorded", "expected"),
    [
        (("0 1", "0 1"), ("0", "1", "yes"), ("0", "1", "1")),
        (("0 1", "0 1"), ("0", "0", "1.0"), ("0", "0", "1")),
        (("0 1", "0 1 2"), ("0", "1", "2.0"), ("0", "1", "2")),
        (("0 1 2", "0 1"), ("2", "1", " 2"), ("2", "1", "2")),
        (("0 1", "'no yes"), ("0", "yes", "yes"), ("0", "1", "1")),
        (("'no yes", "0 1"), ("yes", "1", "yes"), ("yes", "yes", "yes")),
        (("'no yes", "0 1"), ("no", "0", "1"), ("no", "no", "yes")),
        (("'01 1", "'01 1"), ("01", "1", "1 "), ("01", "1", "1")),
        (("", ""), ("2.5", "3", "1,25"), ("2.5", "3", "1.25")),
        (("", ""), ("2.5", "3", "1e2"), ("2.5", "3", "100")),
        ((None, None), ("1", "1.0", "True"), ("1", "1", "1")),
        ((None, "0 1"), ("0", "0", "yes"), ("0", "0", "1")),
    ],
)
def test_predictions_and_labels_share_one_spelling(ledger, classes, recorded, expected):
    declare(ledger, STABLE, classes[0])
    declare(ledger, CANDIDATE, classes[1])
    ledger.append_predictions(paired("r", *recorded[:2]))
    ledger.append_labels([truth("r", recorded[2])])
    page = read_log(ledger)
    assert (page.stable[0], page.candidate[0], page.labels[1]) == expected


def test_packed_predictions_keep_their_confidences_and_segments(ledger):
    if not hasattr(ledger, "append_blocks"):
        return
    confidences, towns = [row / 301 for row in range(300)], [str(row) for row in range(300)]
    block = PredictionBlock(
        request_id="r",
        first_row=0,
        deployment="churn",
        revision=CANDIDATE,
        predictions=["1"] * 300,
        confidences=confidences,
        mirrored=True,
        at=1.0,
        segments={TOWN: towns},
    )
    ledger.append_blocks([block])
    ledger.append_blocks([replace(block, revision=STABLE, confidences=None, segments=None)])
    page = read_log(ledger, columns=("town",))
    assert page.candidate_confidences == tuple(confidences)
    assert (page.segments["town"], set(page.stable_confidences)) == (tuple(towns), {None})


def test_a_page_can_end_inside_a_commit(ledger, monkeypatch):
    monkeypatch.setattr(pair_pages, "PAGE_ENTRIES", 4)
    monkeypatch.setattr(pair_chunks, "CHUNK_ENTRIES", 2)
    ledger.append_predictions(one for n in range(8) for one in paired(f"r{n}", str(n)))
    first = read_log(ledger)
    second = read_log(ledger, cursor=first.cursor)
    assert (first.stable, first.has_more) == (tuple("0123"), True)
    assert (second.stable, second.has_more) == (tuple("4567"), False)


def test_namespaces_have_separate_logs(ledger):
    shop, bank = ledger.in_namespace("shop"), ledger.in_namespace("bank")
    shop.append_predictions(paired("r"))
    bank.append_predictions(paired("r"))
    bank.append_labels([truth("r")])
    assert (read_log(shop).labels, read_log(bank).labels) == ((None,), (None, "1"))


def test_an_erased_pair_keeps_its_entries_and_gets_no_more(ledger):
    ledger.append_predictions(paired("r", subject="ann"))
    ledger.erase_subjects(["ann"])
    ledger.append_predictions(paired("r"))
    ledger.append_labels([truth("r")])
    assert list_changes(read_log(ledger)) == [(True, None, None)]


def apply_page(state, page):
    """Replace the old state of each changed pair with its new one, as a gate does."""
    scores = page.stable_confidences, page.candidate_confidences
    pairs = zip(
        page.ticks, page.stable, page.candidate, *scores, page.segments["town"], strict=True
    )
    for pair, (is_new, before, label) in zip(pairs, list_changes(page), strict=True):
        if not is_new:
            assert state[*pair, before] > 0
            state[*pair, before] -= 1
        state[*pair, label] += 1


def build_history(seed):
    """Return the same records in an order that depends on the seed, and the final pairs."""
    values, queues, expected = random.Random(0), [], Counter()
    spellings = {"0": "0", "no": "0", "1.0": "1", "yes": "1"}
    for request in map(str, range(60)):
        said, scores = values.choices("01", k=2), (values.random(), values.choice([None, 0.7]))
        town, labels = values.choice("AB"), values.choices([*spellings], k=values.randrange(4))
        for one, score in zip(paired(request, *said, segments={TOWN: town}), scores, strict=True):
            queues.append([replace(one, confidence=score)] * values.randint(1, 2))
        queues.append([truth(request, one, correction=True) for one in labels])
        expected[*said, *scores, town, spellings[labels[-1]] if labels else None] += 1
    turns = [queue for queue in queues for _ in queue]
    random.Random(seed).shuffle(turns)
    return [queue.pop(0) for queue in turns], expected


@pytest.mark.parametrize("seed", range(4))
def test_the_net_result_is_independent_of_arrival_order_and_paging(
    ledger, world, monkeypatch, seed
):
    sizes, (records, expected) = random.Random(seed), build_history(seed)
    monkeypatch.setattr(pair_pages, "PAGE_ENTRIES", 1 + 3 * seed)
    monkeypatch.setattr(pair_chunks, "CHUNK_ENTRIES", 3 + seed)
    declare(ledger, STABLE, "0 1")
    state, cursor, has_more = Counter(), 0, False
    while records or has_more:
        if size := records and sizes.randint(1, 50):
            batch, records = records[:size], records[size:]
            ledger.append_predictions(one for one in batch if isinstance(one, Prediction))
            ledger.append_labels(one for one in batch if isinstance(one, Label))
            world.clock.turn(10)
        page = read_log(ledger, cursor=cursor, columns=("town",))
        apply_page(state, page)
        cursor, has_more = page.cursor, page.has_more
    assert Counter(one[1:] for one in state.elements()) == expected
    worse = sum(one[0] == one[-1] != one[1] for one in expected.elements())
    assert paired_outcomes(ledger, "churn", STABLE, CANDIDATE, 0).worse == worse
