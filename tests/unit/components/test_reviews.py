"""Labelled rows are added to the training rows, or are counted with the reason for omission."""

from contextlib import closing

import numpy as np
import pandas as pd
import pytest
from sluice_components.errors import SourceError
from sluice_components.project.config import Reviewed
from sluice_components.reviews.ledger import read_reviews, read_served_views
from sluice_components.reviews.plan import ReviewPlan
from sluice_components.reviews.stage import add_reviews
from sluice_components.train.stage import part_rows
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.url import open_ledger, sqlite_url
from sluice_package.package import ModelPackage
from sluice_package.reference import Reference
from sluice_package.schema import Column
from support.ledger.inputs import record_inputs
from support.ledger.review_rows import review_row
from support.ledger.rows import truth
from support.messages import assert_message, raises
from support.models.view_packages import DEBTS, debt_package

FEATURES = (
    Column(name="size", type="float", minimum=0),
    Column(name="shop", type="integer"),
    Column(name="plan", type="string", categories=("a", "b"), nullable=True),
    Column(name="ill", type="boolean", personal=True),
    Column(name="since", type="timestamp"),
)
ROWS = pd.DataFrame(
    {
        "size": np.arange(100) / 10,
        "shop": np.arange(100) // 10,
        "plan": "a",
        "ill": False,
        "since": pd.Timestamp("2024-01-01"),
        "time": pd.date_range("2024-01-01", periods=100),
        "y": [0, 1] * 50,
    }
)
INPUTS = {"size": 50.5, "shop": 1, "plan": "a", "ill": "***", "since": "2024-01-01T01:00:00+01:00"}


def add(inputs, label="yes", rows=ROWS, **plan):
    wanted = ReviewPlan(reviewed=Reviewed(), features=FEATURES, target="y", **plan)
    labelled = {"key": review_row("r", inputs, label=label, labelled_by="ann")}
    return add_reviews(rows[:80], rows[80:], labelled, wanted)


def test_a_row_has_its_inputs_label_and_reviewer():
    whole, report = add(INPUTS | {"plan": None, "other": 1})
    expected = {"size": 50.5, "shop": 1, "since": ROWS["since"][0], "y": 1, "reviewed:by": "ann"}
    assert whole.iloc[80].dropna().to_dict() == expected
    assert (report.by, report.left_out, report.lacking) == ({"ann": 1}, {}, {"ill": 1})


@pytest.mark.parametrize(
    ("inputs", "label", "names"),
    [
        (INPUTS, "2", []),
        (INPUTS | {"size": -1}, "1", ["size", "minimum"]),
        (INPUTS | {"size": None}, "1", ["size"]),
        (INPUTS | {"shop": 1.5}, "1", ["shop", "integer"]),
        (INPUTS | {"plan": "c"}, "1", ["plan", "categories"]),
        ({"other": 1}, "1", []),
        (INPUTS | {"size": float(np.float32(9.1)), "shop": 9}, "1", []),
    ],
)
def test_an_invalid_row_is_omitted_and_counted(inputs, label, names):
    whole, report = add(inputs, label)
    ((reason, count),) = report.left_out.items()
    assert (len(whole), count) == (80, 1)
    assert_message(reason, *names)


def test_held_out_groups_stay_unseen_and_common_values_are_not_leakage():
    assert add(INPUTS | {"shop": 9}, owner=("shop",))[1].rows == 0
    assert add(INPUTS | {"shop": 9})[1].rows == 1
    assert add({"plan": "a"})[1].rows == 1


def test_a_row_is_omitted_if_its_view_has_changed_since_it_was_served(tmp_path):
    debt_package(tmp_path / "model")
    body = Reference.from_package(ModelPackage.open(tmp_path / "model")).model_dump_json()
    reviewed = Reviewed(deployment="loans", ledger=sqlite_url(tmp_path / "ledger.db"))
    with closing(open_ledger(reviewed.ledger)) as ledger:
        key = DocumentKey(kind=DocumentKind.REFERENCE, deployment="loans", name="loans-1")
        ledger.put_document(key, body)
    served = read_served_views(tmp_path, reviewed, ["loans-1", "loans-0"])
    assert served == {"loans-1": {"amount": DEBTS.digest}, "loans-0": {}}
    rows = {"key": review_row("r", INPUTS, label="yes", labelled_by="ann")}
    for digest, left_out in ((DEBTS.digest, {}), ("other", {"amount: its view has changed": 1})):
        plan = ReviewPlan(
            reviewed=reviewed, features=FEATURES, target="y", views={"amount": digest}
        )
        assert add_reviews(ROWS[:80], ROWS[80:], rows, plan, served)[1].left_out == left_out


def test_string_classes_are_compared_exactly():
    assert add(INPUTS, "07", ROWS.assign(y=["7", "07"] * 50))[0]["y"][80] == "07"


def test_a_reviewed_numeric_label_is_used_for_training_but_not_calibration():
    number = Column(name="y", type="float")
    whole, _ = add(INPUTS, "12,5", ROWS.astype({"y": float}), number=number)
    assert whole["y"][80] == pytest.approx(12.5)
    _, unseen = part_rows(whole, {"interval": 0.9, "time": "time"})
    assert unseen.index.tolist() == list(range(64, 80))


def test_only_the_ledger_of_a_project_that_was_never_served_may_be_absent(tmp_path):
    assert read_reviews(tmp_path, Reviewed(deployment="loans")) == {}
    with raises(SourceError, "LedgerNotFound", "typo.db"):
        read_reviews(tmp_path, Reviewed(deployment="loans", ledger="sqlite:///typo.db"))
    with raises(SourceError, "LedgerNotConfigured", "reviewed.ledger"):
        read_reviews("s3://bucket", Reviewed(deployment="loans"))
    assert not list(tmp_path.iterdir())


def test_recorded_rows_are_added_except_for_the_newest_and_those_of_the_source(tmp_path):
    url = sqlite_url(tmp_path / "ledger.db")
    reviewed = Reviewed(deployment="loans", ledger=url, recorded={"max_rows": 7})
    with closing(open_ledger(url)) as ledger:
        for at, size in enumerate([20, 0.1, 9.9, None, 24, 25, 26, 27, 28, 29, 30]):
            shop = {} if size is None else {"shop": [int(size)]}
            record_inputs(
                ledger, "loans", {"size": [float(size or 0)]} | shop, ids=[f"{at}"], at=at
            )
        ledger.append_labels(truth(f"{at}") for at in range(10))
        rows = read_reviews(tmp_path, reviewed)
        ledger.append_labels([truth("10"), truth("7", "0", correction=True)])
    plan = ReviewPlan(reviewed=reviewed, features=FEATURES[:2], target="y")
    whole, report = add_reviews(ROWS[:80], ROWS[80:], rows, plan)
    assert (sorted(whole["size"][80:]), report.by, report.latest) == (
        [24, 25, 26, 27],
        {"(recorded)": 4},
        7,
    )
    assert report.left_out == {"in the source": 1, "in the hold-out": 1, "shop: not recorded": 1}
    fewer = Reviewed(deployment="loans", ledger=url, recorded={"max_rows": 1})
    assert [one.label for one in read_reviews(tmp_path, fewer).values()] == ["0"]
    assert read_reviews(tmp_path, fewer, report.keys.split()).keys() == rows.keys()
