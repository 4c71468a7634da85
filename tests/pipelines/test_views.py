"""A project with feature views, from its files to a verified model."""

import json

import numpy as np
import pandas as pd
import pytest
from sluice_components.dataset import read_frame
from sluice_components.ingest.fingerprint import content_digests
from sluice_components.project.load import load_project
from sluice_package.package import ModelPackage
from sluice_pipelines.result_text import list_warnings
from sluice_pipelines.runner import run_local
from sluice_pipelines.verification import make_again
from support.cli.command_line import sluice
from support.messages import assert_message

pytestmark = pytest.mark.integration

PROJECT = """
name: orders
source: {path: orders.csv}
time: ordered_at
views:
- {use: views/spending.yaml, key: {customer: customer_id}}
- {name: complaints, source: {path: complaints.csv}, key: [customer],
   aggregates: [{name: complaints, count: "*"}]}
schema:
- {name: customer, type: integer}
- {name: ordered_at, type: timestamp}
- {name: spent_7d, type: float}
- {name: complaints, type: integer}
- {name: returned, type: boolean}
target: {column: returned}
features: {numeric: [spent_7d, complaints]}
split: {method: temporal, holdout: 0.3}
estimator: {class: sklearn.linear_model.LogisticRegression}
acceptance: [{metric: roc_auc, minimum: 0.95}]
"""
SPENDING = """
name: spending
source: {path: payments.csv}
key: [customer_id]
time: paid_at
known_at: arrived_at
aggregates: [{name: spent_7d, sum: amount, over: 7d}]
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Orders that are returned if the customer's known payments of the last week are high."""
    folder, random = tmp_path_factory.mktemp("orders"), np.random.default_rng(1)

    def hours(count, most):
        return pd.to_timedelta(random.integers(most, size=count), unit="h")

    start = pd.Timestamp("2024-01-01")
    paid = pd.DataFrame(
        {"customer_id": random.integers(30, size=900), "amount": random.random(900)}
    )
    paid["paid_at"] = start + hours(900, 1000)
    paid["arrived_at"] = paid["paid_at"] + hours(900, 100)
    orders = pd.DataFrame({"customer": np.arange(300) % 30, "ordered_at": start + hours(300, 1000)})
    pairs = orders.reset_index().merge(paid, left_on="customer", right_on="customer_id")
    is_seen = (pairs["arrived_at"] < pairs["ordered_at"]) & (
        pairs["paid_at"] >= pairs["ordered_at"] - pd.Timedelta(days=7)
    )
    orders["expected"] = (pairs["amount"] * is_seen).groupby(pairs["index"]).sum()
    orders.assign(returned=orders["expected"] > 1.5).to_csv(folder / "orders.csv", index=False)
    (folder / "views").mkdir()
    paid.to_csv(folder / "views/payments.csv", index=False)
    (folder / "views/spending.yaml").write_text(SPENDING)
    (folder / "complaints.csv").write_text("customer,text\n3,late\n3,broken\n")
    (folder / "sluice.yaml").write_text(PROJECT)
    return folder


@pytest.fixture(scope="module")
def project(folder):
    return load_project(folder / "sluice.yaml")


@pytest.fixture(scope="module")
def result(folder, project, runner):
    return run_local(project, base=folder, workspace=folder / "build/sluice", runner=runner)


@pytest.fixture
def changed_payment(folder, result):
    file = folder / "views/payments.csv"
    before = file.read_text()
    file.write_text(f"{before}3,100,2024-01-20 00:00:00,2024-01-20 00:00:00\n")
    yield
    file.write_text(before)


def test_training_uses_the_values_that_were_known_at_each_order(folder, result):
    rows = read_frame(result.artifacts["train"])
    orders = pd.read_csv(folder / "orders.csv", parse_dates=["ordered_at"])

    found = rows.merge(orders.drop_duplicates(), on=["customer", "ordered_at"])

    assert len(found) == len(rows) > 200
    assert found["spent_7d"].tolist() == pytest.approx(found["expected"].tolist())


def test_the_lineage_and_the_card_record_each_view(project, result):
    package = ModelPackage.open(result.built)

    assert package.lineage["data"]["views"] == {s.name: s.digest for s in project.view_specs}
    lines = "\n".join(line for line in package.card.splitlines() if "Feature view" in line)
    assert_message(lines, "views/payments.csv", "arrived_at", project.view_specs[0].digest)


def test_a_view_that_matches_few_rows_gets_a_warning(project, result):
    (warning,) = [text for text in list_warnings(result, project) if text.startswith("view")]

    assert_message(warning, "complaints.csv")


def test_a_model_is_reproduced_without_the_file_of_its_shared_view(folder, result):
    moved = (folder / "views/spending.yaml").rename(folder / "moved")
    try:
        verification = make_again(ModelPackage.open(result.built), base=folder)
    finally:
        moved.rename(folder / "views/spending.yaml")

    assert (verification.step, verification.differences) == ("", ())


def test_verification_notices_a_changed_event(folder, result, changed_payment):
    verification = make_again(ModelPackage.open(result.built), base=folder)

    assert verification.step == "ingest"
    assert "views/payments.csv" in verification.differences[0]


def test_a_changed_event_changes_the_cache_key(folder, project, request):
    before = content_digests(folder, project.sources)
    request.getfixturevalue("changed_payment")

    assert content_digests(folder, project.sources) != before


@pytest.mark.parametrize(
    ("kind", "name", "role", "names"),
    [
        ("file", "views/payments.csv", "data", ["spent_7d"]),
        ("file", "views/spending.yaml", "project", ["view"]),
        ("column", "arrived_at", "feature", ["spent_7d", "spending"]),
        ("column", "customer", "feature", ["spent_7d", "complaints"]),
    ],
)
def test_impact_traces_the_inputs_of_a_view(folder, result, kind, name, role, names):
    done = sluice(folder, "impact", kind, name, "-o", "json")

    assert done.returncode == 0, done.stderr
    impact = json.loads(done.stdout)
    assert impact["projects"][0]["role"] == impact["models"][0]["role"] == role
    assert_message(impact["projects"][0]["why"], *names)
    assert not [gap for gap in impact["notLookedAt"] if gap.startswith("project")]
