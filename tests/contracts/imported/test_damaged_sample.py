"""A sample that has been through a spreadsheet."""

import pickle
import re

import pytest
from support.cli.command_line import sluice
from support.models.foreign_models import TRAIN, fit_pipeline


@pytest.mark.slow
@pytest.mark.parametrize(("written", "warns"), [("007", False), ("7", True)])
def test_codes_that_lost_their_zeros_cause_a_warning(tmp_path, written, warns):
    (tmp_path / "m.pkl").write_bytes(pickle.dumps(fit_pipeline(rows=TRAIN.replace("Bern", "007"))))
    TRAIN.replace("Bern", written).to_csv(tmp_path / "sample.csv", index=False)
    done = sluice(tmp_path, "package", "--from", "m.pkl", "--data", "sample.csv")
    assert done.returncode == 0, done.stderr
    count = TRAIN["city"].eq("Bern").sum()
    assert bool(re.search(rf"city: \D*{count}\D+400\b", done.stderr)) == warns
