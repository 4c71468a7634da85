"""Whether predictions fit their labels, and whether the versions of a split get equal requests."""

import numpy as np
import pytest
from sluice_judge.validity.flaws import doubt_server
from sluice_ledger.balance import tag_context
from sluice_ledger.queries import BalanceQuery, FitQuery
from sluice_ledger.records import Target
from sluice_operator.evidence.label_checks import read_rows
from support.ledger.rows import answered, truth

ROWS = 400
RANDOM = np.random.default_rng(0)
NOISE, OTHER = RANDOM.random((2, ROWS))
YES = (NOISE > 0.5).astype(int)
ZEROS = YES * 0
CASES = {
    "accurate": (YES ^ (OTHER < 0.3), None, YES, "None None"),
    "inverted": (1 - YES, None, YES, "StableAtChance StableAtChance"),
    "unrelated": ((OTHER > 0.5).astype(int), None, YES, "StableAtChance StableAtChance"),
    "constant": (ZEROS, ZEROS + 0.9, YES, "ConstantStable ConstantStable"),
    "constant-with-rare-class": (
        ZEROS,
        ZEROS + 0.9,
        (NOISE > 0.99) * 1,
        "ConstantStable ConstantStable",
    ),
    "rare-class-with-scores": (
        ZEROS,
        1 - NOISE / 3,
        (NOISE > 0.9).astype(int),
        "ConstantStable None",
    ),
    "only-positives-reported": (YES, None, ZEROS + 1, "None None"),
    "few-labels": (ZEROS[:50], None, YES[:50], "None None"),
    "amount": (NOISE + OTHER, None, np.exp(20 * NOISE), "None None"),
    "unrelated-amount": (OTHER, None, NOISE, "StableAtChance StableAtChance"),
}


@pytest.mark.parametrize("case", CASES)
def test_fit_separates_real_models_from_wrong_readings(ledger, case):
    predictions, confidences, labels, expected = CASES[case]
    classes = () if "amount" in case else ("0", "1")
    ledger.declare_targets([Target(deployment="churn", revision="churn-a", classes=classes)])
    ledger.append_predictions(
        answered(
            f"r{n}",
            said=str(one),
            confidence=None if confidences is None else float(confidences[n]),
        )
        for n, one in enumerate(predictions)
    )
    spell = ["no", "yes"].__getitem__ if classes else str
    ledger.append_labels(truth(f"r{n}", spell(one)) for n, one in enumerate(labels))
    fit = ledger.query(FitQuery(deployment="churn", revision="churn-a", cursor=0))
    rows = read_rows(fit)
    without_scores = rows._replace(confidences=rows.confidences * np.nan)
    assert f"{doubt_server(without_scores)} {doubt_server(rows)}" == expected
    again = ledger.query(FitQuery(deployment="churn", revision="churn-a", cursor=fit.cursor))
    assert (again.cursor, again.predictions) == (fit.cursor, ())


@pytest.mark.parametrize("is_pinned", [False, True])
def test_balance_finds_pinned_callers_but_not_changes_over_time(world, ledger, is_pinned):
    random, start = np.random.default_rng(1), ledger.present_tick()
    for tick, share in enumerate((0.1, 0.9)):  # the weight and the callers change together
        world.clock.turn(10)
        is_app = random.random(ROWS) < share
        is_new = is_app if is_pinned else random.random(ROWS) < share
        ledger.append_predictions(
            answered(
                f"{tick}-{n}",
                "churn-b" if is_new[n] else "churn-a",
                segments=tag_context({"caller": "app" if is_app[n] else "web", "age": NOISE[n]}),
            )
            for n in range(ROWS)
        )
        ledger.append_labels(truth(f"{tick}-{n}", str(int(one))) for n, one in enumerate(is_app))
    world.clock.turn(30)
    found = [
        ledger.query(
            BalanceQuery(
                deployment="churn",
                revision="churn-b",
                stable="churn-a",
                maturity_seconds=10,
                cursor=start,
                of_labels=of_labels,
            )
        )
        for of_labels in (False, True)
    ]
    assert [sorted(one.ticks) for one in found] == [["age", "caller"], ["(labels)"]]
    assert found[0].add(found[1]).list_unequal() == ["(labels)", "caller"] * is_pinned
