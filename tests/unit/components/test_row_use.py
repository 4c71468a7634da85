"""Rows that were kept but not used are counted, with their reason."""

import pytest
from sluice_components.project.load import load_project
from sluice_components.row_use import describe_row_use
from support.messages import assert_message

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
    ("gap", "kept", "names"),
    [("0s", 100, []), ("0s", 130, [30, "sold"]), ("1d", 130, [30, "sold", "gap"])],
)
def test_every_kept_row_is_accounted_for(tmp_path, gap, kept, names):
    (tmp_path / "sluice.yaml").write_text(PROJECT.replace("GAP", gap))

    told = describe_row_use(load_project(tmp_path / "sluice.yaml"), kept=kept, train=80, holdout=20)

    assert_message(told, 80, 20, *names)
