"""Early stopping sets rows aside by class, which scikit-learn rejects for a class of one row."""

import numpy as np
import pandas as pd
from sluice_components.evaluation_report import Evaluation
from support.models.stages import build_project, run_stages

X = np.random.default_rng(0).normal(size=400)
ROWS = pd.DataFrame(
    {"time": pd.date_range("2024-01-01", periods=len(X)), "x": X, "y": np.where(X > 0, "a", "b")}
)


def test_the_first_row_of_a_new_class_fails_neither_the_fits_nor_the_comparison(tmp_path):
    project = build_project(
        ROWS,
        "y",
        time="time",
        split={"method": "temporal", "holdout": 0.25},
        estimator={
            "class": "sklearn.ensemble.HistGradientBoostingClassifier",
            "parameters": {"early_stopping": True, "max_iter": 5},  # the default from 10,000 rows
        },
        refit=True,
        champion={"reject": "worse"},
    )
    champion = run_stages(project, ROWS, tmp_path / "old")

    run_stages(project, ROWS.assign(y=ROWS["y"].mask(ROWS.index == 200, "c")), tmp_path, champion)

    found = Evaluation.model_validate_json((tmp_path / "evaluation").read_bytes())
    assert found.accepted, found.champion.reason
    assert "ValueError" not in found.champion.reason
