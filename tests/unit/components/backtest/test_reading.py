"""A backtest reads classes, headers and units as the other commands do."""

import numpy as np
import pytest
from support.models.backtests import ROWS, score, train

GRADED = ROWS.assign(y=np.array(["bronze", "silver", "gold"])[np.searchsorted([-1, 1], ROWS["a"])])
OLD, NEW = GRADED[:600], GRADED[600:]
SOME = NEW.index % 2 == 0


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return train(tmp_path_factory.mktemp("graded"), OLD)


def test_an_unknown_class_is_reported_and_does_not_prevent_a_verdict(model):
    found = score(model, NEW.assign(y=NEW["y"].mask(SOME, "iron")))

    assert ((found.labels == "(unknown class)").sum(), found.against_safe) == (200, ())
    assert "'iron'" in " ".join(found.notes)


def test_a_second_spelling_of_a_class_prevents_a_verdict(model):
    found = score(model, NEW.assign(y=NEW["y"].mask(SOME & (NEW["y"] == "gold"), "golden")))

    assert "'golden' seems to be another name" in found.against_safe[0]


def test_a_header_in_capitals_has_the_same_columns(model):
    assert list(score(model, NEW.rename(columns=str.upper)).labels) == list(NEW["y"])


def test_an_input_in_another_unit_than_in_training_is_rejected(model):
    rows = NEW.assign(b=NEW["b"].astype(str).mask(NEW.index < 900, "12%"))

    assert len(score(model, rows).labels) == 100
