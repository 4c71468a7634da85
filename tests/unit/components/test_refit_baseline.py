"""The monitor's baselines for a refitted model leave out what the evaluation cannot know."""

import numpy as np
import pandas as pd
import pytest
from sluice_package.package import ModelPackage
from sluice_package.reference import Reference
from support.models.stages import build_project, run_stages

ROWS = 1500
IS_LATE = np.arange(ROWS) >= 0.85 * ROWS


def build_reference(folder, task, shift):
    random = np.random.default_rng(3)
    x = random.uniform(0, 1, ROWS).round(6)
    if task == "Regressor":
        y = (3 * x + random.exponential(1, ROWS) + 4 * shift * IS_LATE).round(3)
    else:
        y = np.where(random.random(ROWS) < 0.4 * x + 0.5 * shift * IS_LATE, "yes", "no")
    at = pd.date_range("2024-01-01", periods=ROWS, freq="h", tz="UTC")
    rows = pd.DataFrame({"at": at, "x": x, "season": 1.0 * IS_LATE, "y": y})
    project = build_project(
        rows,
        "y",
        time="at",
        split={"method": "temporal", "holdout": 0.25},
        features={"numeric": ["x", "season"]},
        estimator={"class": f"sklearn.tree.DecisionTree{task}"},
        refit=True,
    )
    return Reference.from_package(ModelPackage.open(run_stages(project, rows, folder).folder))


@pytest.mark.slow
@pytest.mark.parametrize("shift", [False, True])
@pytest.mark.parametrize("task", ["Regressor", "Classifier"])
def test_only_a_shift_within_the_holdout_outdates_the_baseline(tmp_path, task, shift):
    reference = build_reference(tmp_path, task, shift)
    assert reference.performance.is_outdated is shift
    assert (reference.performance.calibration is None) is shift
    assert ("is_outdated" in reference.performance.model_dump()) is shift
    assert "season" not in reference.importances  # it is constant in the evaluated training rows


@pytest.mark.slow
@pytest.mark.parametrize("task", ["Regressor", "Classifier"])
def test_groups_that_are_held_out_at_random_never_outdate_the_baseline(tmp_path, task):
    random = np.random.default_rng(0)
    family = np.repeat(np.arange(12), 60)
    y = np.exp(family / 3) + random.normal(0, 0.1, family.size)
    rows = pd.DataFrame(
        {
            "family": [f"f{one}" for one in family],
            "x": (random.permutation(12)[family] + random.normal(0, 0.01, family.size)).round(4),
            "y": y.round(3) if task == "Regressor" else [f"k{one % 4}" for one in family],
        }
    )
    project = build_project(
        rows,
        "y",
        split={"method": "grouped", "by": ["family"], "holdout": 0.25},
        features={"numeric": ["x"]},
        estimator={"class": f"sklearn.tree.DecisionTree{task}"},
        refit=True,
    )
    reference = Reference.from_package(
        ModelPackage.open(run_stages(project, rows, tmp_path).folder)
    )
    assert not reference.performance.is_outdated
    assert reference.performance.calibration
