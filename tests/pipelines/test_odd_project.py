"""Realistic input: a wide table, and strings that Kubeflow or MLflow could misinterpret."""

import random
from pathlib import Path

import pandas as pd
import pytest
import yaml
from sluice_components.project.config import Project
from sluice_components.project.load import load_project
from sluice_components.registry import connect, folder_at
from sluice_package.package import ModelPackage
from sluice_pipelines.runner import TrainingResult, run_local
from sluice_pipelines.workspace import Workspace

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

PLANS = ["basic", "{{$.pipeline_job_name}}", "{{workflow.name}} | 50 %"]
COLUMNS = 1600


def write_tables(folder: Path) -> None:
    """600 customers with long ids, odd plans and a reading for each column."""
    dice = random.Random(3)
    rows = pd.DataFrame(
        {
            "customer": [2**62 + number for number in range(600)],
            "plan": [dice.choice(PLANS) for _ in range(600)],
            "price (EUR)": [dice.random() for _ in range(600)],
            **{f"reading_{number}": [float(number)] * 600 for number in range(COLUMNS)},
        }
    )
    rows["stays"] = [int(dice.random() < 0.2 + 0.6 * (plan == "basic")) for plan in rows["plan"]]
    rows.to_parquet(folder / "odd.parquet")
    rows[["plan"]].drop_duplicates().assign(fee=1.0).to_csv(folder / "fees.csv", index=False)


def odd_project(folder: Path) -> Project:
    """Return the project for those tables."""
    fees = {"source": {"path": "fees.csv"}, "on": ["plan"], "columns": ["fee"]}
    sections = {
        "name": "odd",
        "source": {"path": "odd.parquet"},
        "joins": [{**fees, "rename": {"fee": "fee in €"}}],
        "schema": [
            {"name": "customer", "type": "integer"},
            {"name": "plan", "type": "string", "categories": PLANS},
            {"name": "price (EUR)", "type": "float"},
            {"name": "fee in €", "type": "float"},
            *({"name": f"reading_{number}", "type": "float"} for number in range(COLUMNS)),
            {"name": "stays", "type": "integer"},
        ],
        "target": {"column": "stays"},
        "features": {"numeric": ["price (EUR)", "fee in €"], "categorical": ["plan"]},
        "split": {"method": "stratified", "holdout": 0.3},
        "estimator": {"class": "sklearn.linear_model.LogisticRegression"},
        "acceptance": [{"metric": "roc_auc", "minimum": 0.6}],
        "slices": ["plan", "customer"],
    }
    (folder / "sluice.yaml").write_text(yaml.safe_dump(sections, sort_keys=False))
    return load_project(folder / "sluice.yaml")


@pytest.fixture(scope="module")
def trained(tmp_path_factory, runner) -> tuple[TrainingResult, Path]:
    """The result of training the project locally, and its location."""
    folder = tmp_path_factory.mktemp("odd")
    write_tables(folder)
    return run_local(
        odd_project(folder), base=folder, workspace=folder / "work", runner=runner
    ), folder


def test_no_row_is_lost_in_the_pipeline(trained) -> None:
    result, _ = trained
    parts = [pd.read_parquet(result.artifacts[part]) for part in ("train", "holdout")]
    assert len(pd.read_parquet(result.artifacts["quarantine"])) == 0
    assert sum(len(part) for part in parts) == 600
    assert set(pd.concat(parts)["plan"]) == set(PLANS)
    assert max(part["customer"].max() for part in parts) == 2**62 + 599


def test_the_package_keeps_the_strings_verbatim(trained) -> None:
    result, folder = trained
    package = ModelPackage.open(folder_at(result.source), expect_digest=result.digest)
    (plan,) = (c for c in package.contract.input.columns if c.name == "plan")
    assert list(plan.categories) == PLANS
    run = connect(Workspace(root=folder / "work").tracking_uri).get_run(result.run_id)
    assert run.data.params["joins.0.rename.fee"] == "fee in €"
