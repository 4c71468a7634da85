"""Rows that were kept but not used are counted, with their reason."""

import pytest
from sluice_components.project.load import load_project
from sluice_components.row_use import describe_row_use

PROJECT = """
name: sales
source: {path: sales.csv}
schema:
- {name: day, type: timestamp}
- {name: price, type: float}
- {name: sold, type: boolean, nullable: true}
target: {column: sold}
time: day
features: {numeric: [price]}
split: {method: temporal, holdout: 0.2, gap: GAP}
estimator: {class: sklearn.linear_model.LogisticRegression}
"""


@pytest.mark.parametrize(
    ("gap", "kept", "rest"),
    [
        ("0s", 100, ""),
        ("0s", 130, ", 30 not used: without sold"),
        ("1d", 130, ", 30 not used: without sold or in the gap of the split"),
    ],
)
def test_every_kept_row_is_accounted_for(tmp_path, gap, kept, rest):
    (tmp_path / "sluice.yaml").write_text(PROJECT.replace("GAP", gap))

    told = describe_row_use(load_project(tmp_path / "sluice.yaml"), kept=kept, train=80, holdout=20)

    assert told == f"80 rows for training, 20 held out{rest}"
