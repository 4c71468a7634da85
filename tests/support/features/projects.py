"""A small project with two views, and packages and deployments that use them."""

from pathlib import Path
from typing import Any

from sluice_components.project.config import Project
from sluice_package.atomic_write import write_atomically
from sluice_package.views import PackagedView, PackagedViews

from support.models.packages import LOAN_CONTRACT, loan_model, seal_loans, write_model

PROJECT = """\
name: fraud
source: {path: orders.csv}
time: ordered_at
views:
- name: spending
  owner: payments-team
  source: {path: payments.csv}
  key: {customer: customer_id}
  time: paid_at
  max_lag: 2h
  aggregates: [{name: spent_7d, sum: amount, over: 7d}]
- {name: profile, source: {path: profiles.csv}, key: [customer], time: at,
   latest: [plan], max_age: 30d}
schema:
- {name: customer, type: integer, personal: true}
- {name: ordered_at, type: timestamp}
- {name: spent_7d, type: float}
- {name: plan, type: string, nullable: true}
- {name: fraud, type: integer}
target: {column: fraud}
features: {numeric: [spent_7d], categorical: [plan]}
split: {method: stratified, holdout: 0.2}
estimator: {class: sklearn.linear_model.LogisticRegression}
acceptance: [{metric: roc_auc, minimum: 0.5}]
"""
PAYMENTS = """\
customer_id,paid_at,amount
1,2024-01-01T09:00:00,10
1,2024-01-02T10:00:00,5
2,2024-01-02T08:00:00,7.5
"""


def write_project(folder: Path) -> Path:
    """Write the project file and the sources of its views, and return the folder."""
    folder.mkdir()
    (folder / "sluice.yaml").write_text(PROJECT)
    (folder / "payments.csv").write_text(PAYMENTS)
    (folder / "profiles.csv").write_text("customer,at,plan\n1,2024-01-01T00:00:00,gold\n")
    return folder


def write_package(folder: Path, project: Project) -> Path:
    """Seal a package that records the project's views. Its model does not use them."""
    views = [
        PackagedView(
            name=view.name,
            digest=spec.digest,
            spec=spec.model_dump(mode="json"),
            source=view.source.model_dump(mode="json", exclude_defaults=True),
            features=view.names,
        )
        for view, spec in zip(project.views, project.view_specs, strict=True)
    ]
    write_model(folder, loan_model())
    packaged = PackagedViews(views=tuple(views), keys=project.columns[:1])
    write_atomically(folder / "sluice/views.json", packaged.model_dump_json().encode())
    seal_loans(folder, LOAN_CONTRACT)
    return folder


def build_deployment(namespace: str, stable: str) -> dict[str, Any]:
    """Return a ModelDeployment that serves a model."""
    return {
        "apiVersion": "sluice.dev/v1alpha1",
        "kind": "ModelDeployment",
        "metadata": {"name": "fraud", "namespace": namespace},
        "spec": {"model": {"uri": stable}},
        "status": {"stable": {"name": "fraud-1", "uri": stable}},
    }
