"""Live gates on labels of a class that one revision, or both, do not have."""

from dataclasses import replace
from datetime import timedelta

import numpy as np
import pytest
from sluice_core.api.v1alpha1 import Gate
from sluice_core.tally import TallyQuery
from sluice_core.types import Arm, GateQuery
from sluice_judge.evidence import Evidence
from sluice_judge.gates import build_hypotheses, fill_gate
from sluice_judge.pairs.update import update_pairs
from sluice_ledger.records import Target
from sluice_operator.evidence.ledger import LedgerEvidence
from support.compare import build_topics
from support.ledger.pair_log import CANDIDATE, STABLE, paired
from support.ledger.rows import answered, truth
from support.ledger.world import sqlite_world

TOPICS, CLASSES = build_topics(3_000), ("arts", "news", "sport")
IS_NEW = TOPICS.index % 3 == 0
PAIRED = GateQuery(
    gate="quality",
    metric="Accuracy",
    comparison="Paired",
    stable=STABLE,
    candidate=CANDIDATE,
    tally=TallyQuery(is_multiclass=True),
)
SPLIT = replace(PAIRED, comparison="Relative", maturity=timedelta(minutes=1), tally=None)


@pytest.fixture
def read(tmp_path):
    """Return a function that records rows, and returns a gate's window."""

    def read_window(query, rows, learned=(), *, declared=(STABLE, CANDIDATE)):
        ledger.declare_targets(
            Target(deployment="churn", revision=name, classes=classes, are_texts=True)
            for name, classes in ((STABLE, CLASSES), (CANDIDATE, (*CLASSES, *learned)))
            if name in declared
        )
        (first,) = source.windows("churn", (query,))
        for at, (old, new) in enumerate(zip(rows.old, rows.new, strict=True)):
            served = [
                answered(f"r{at}", CANDIDATE, new) if at % 2 else answered(f"r{at}", STABLE, old)
            ]
            records.extend(paired(f"r{at}", old, new) if query.tally else served)
        ledger.append_predictions(records)
        ledger.append_labels(truth(f"r{at}", one) for at, one in enumerate(rows.y))
        world.clock.turn(80)
        return source.windows("churn", (replace(query, cursor=first.cursor),))[0]

    with sqlite_world(tmp_path) as world:
        ledger, records = world.open(), []
        source = LedgerEvidence(lambda: ledger)
        yield read_window
        source.close()


def judge(window):
    gate = fill_gate(Gate(name="quality", metric="Accuracy", comparison="Paired", margin=0.02))
    return update_pairs(build_hypotheses(gate), Evidence(), window.tally, 0.0)


@pytest.mark.parametrize("declared", [(STABLE, CANDIDATE), (STABLE,), ()], ids=len)
def test_an_unknown_class_does_not_shrink_a_paired_loss(read, declared):
    found = judge(read(PAIRED, TOPICS.assign(y=TOPICS.y.mask(IS_NEW, "crypto")), declared=declared))

    known = TOPICS[~IS_NEW]
    loss = (known.y == known.old).mean() - (known.y == known.new).mean()
    assert (found.verdict, found.paired.loss) == ("Harm", pytest.approx(loss, abs=1e-6))


@pytest.mark.parametrize("learned", [(), ("crypto",)])
def test_a_good_candidate_wins_although_the_models_disagree_on_a_new_class(read, learned):
    rows = TOPICS.assign(
        y=TOPICS.y.mask(IS_NEW, "crypto"),
        old=TOPICS.new.mask(IS_NEW, "news"),
        new=TOPICS.old.mask(IS_NEW, "crypto" if learned else "arts"),
    )

    found = judge(read(PAIRED, rows, learned))

    assert (found.verdict, found.paired.loss < -0.3) == ("Safe", bool(learned))


@pytest.mark.parametrize(
    ("comparison", "learned"), [("Relative", ()), ("Relative", ("crypto",)), ("Absolute", ())]
)
@pytest.mark.parametrize("declared", [(STABLE, CANDIDATE), ()], ids=len)
def test_a_split_omits_only_the_classes_that_both_revisions_lack(
    read, comparison, learned, declared
):
    rows = TOPICS.assign(y=TOPICS.y.mask(IS_NEW, "crypto"))
    if learned and not declared:
        rows = rows.assign(new=rows.new.mask(rows.index == 3, "crypto"))

    window = read(replace(SPLIT, comparison=comparison), rows, learned, declared=declared)

    counted = (rows if learned or comparison == "Absolute" else rows[~IS_NEW]).query(
        "index % 2 == 0"
    )
    assert window.stable == Arm(total=len(counted), bad=np.sum(counted.y != counted.old))
    assert window.coverage[0].labelled == len(rows) / 2


@pytest.mark.parametrize("query", [PAIRED, SPLIT], ids=["paired", "split"])
@pytest.mark.parametrize(("name", "rows"), [("games", IS_NEW | ~IS_NEW), ("sports", IS_NEW)])
def test_another_name_for_a_known_class_holds_the_gate(read, query, name, rows):
    window = read(query, TOPICS.assign(y=TOPICS.y.mask(rows & (TOPICS.y == "sport"), name)))

    assert repr(name) in window.error


def test_a_third_label_beside_two_classes_counts_as_missing(read):
    window = read(
        replace(PAIRED, tally=TallyQuery()), TOPICS.assign(y=TOPICS.y.mask(IS_NEW, "disputed"))
    )

    assert judge(window).pairs.unlabelled == IS_NEW.sum()
