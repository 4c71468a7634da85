"""Reasons that are stored in a model's lineage must not be reworded.

`sluice verify` compares them, and the digest of the quarantine that contains them, with what an
earlier release stored. A new wording would make older models look different. The texts are
literals here, so that `make snapshots` cannot accept a change.
"""

import pandas as pd
from sluice_components.dataset import read_frame, write_frame
from sluice_components.project.config import Reviewed
from sluice_components.project.quality import Quality, TableRules
from sluice_components.reviews.plan import ReviewPlan
from sluice_components.reviews.stage import add_reviews
from sluice_components.validate.stage import validate
from sluice_package.schema import Column, Schema
from support.ledger.review_rows import review_row

FEATURES = (
    Column(name="size", type="float", minimum=0, maximum=10, max_missing=0.5),
    Column(name="plan", type="string", categories=("a", "b")),
)


def test_quarantine_reasons_keep_their_stored_text(tmp_path):
    raw, clean, quarantine = (tmp_path / name for name in ("raw", "clean", "quarantine"))
    columns = {
        "size": [1.0, 1.0, -1.0, 11.0, None, None],
        "plan": ["a", "a", "c", "a", "a", "a"],
        "unreadable:size": [None] * 5 + ["big"],
    }
    write_frame(pd.DataFrame(columns), raw)
    rules = TableRules(quality=Quality(compare=["size < 5"], unique=[["size", "plan"]]))

    report = validate(
        raw, Schema(columns=FEATURES), clean=clean, quarantine=quarantine, rules=rules
    )

    assert set(report.reasons) == {
        "size, plan: not unique",
        "size: below 0",
        "plan: not one of the categories",
        "size: above 10",
        "size: not < 5",
        "size: missing",
        "size: not of type float",
    }
    assert list(read_frame(quarantine)["reasons"]) == [
        "size, plan: not unique (1.0, a)",
        "size: below 0 (-1.0); plan: not one of the categories (c)",
        "size: above 10 (11.0); size: not < 5 (11.0)",
        "size: missing",
        "size: not of type float ('big')",
    ]


def test_reasons_for_omitting_reviewed_rows_keep_their_stored_text():
    table = pd.DataFrame({"size": [1.0, 2.0, 3.0], "plan": "a", "y": [0, 1, 0]})

    def find_reasons(inputs, label="1", number=None):
        plan = ReviewPlan(reviewed=Reviewed(), features=FEATURES, target="y", number=number)
        rows = {"key": review_row("r", inputs, label=label, labelled_by="ann")}
        return list(add_reviews(table[:2], table[2:], rows, plan)[1].left_out)

    assert find_reasons({"other": 1}) == ["without any of the features"]
    assert find_reasons({"size": None}) == ["size: missing"]
    assert find_reasons({"size": "big"}) == ["size: not of type float"]
    assert find_reasons({"size": -1}) == ["size: below its minimum"]
    assert find_reasons({"size": 11}) == ["size: above its maximum"]
    assert find_reasons({"plan": "c"}) == ["plan: not one of the categories"]
    assert find_reasons({"size": 3}) == ["in the hold-out"]
    assert find_reasons({"size": 4}, "7") == ["label is no class of the source"]
    assert find_reasons({"size": 4}, "x", Column(name="y", type="float")) == ["label is no number"]
