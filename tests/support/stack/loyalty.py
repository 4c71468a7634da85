"""A model whose only feature comes from a view in the stack's online store."""

import json
from base64 import b64decode

import pandas as pd
import pytest

from support.stack.installation import NAMESPACE
from support.stack.rollout import Deployment
from support.stack.training import BUCKET, STORE, Trainer

NAME, VIEW = "loyalty", "paid"
_KEY = "raw/payments.csv"


def build_payments() -> pd.DataFrame:
    """Return the view's events. Customer N has N % 8 payments, and is loyal with at least 4."""
    customers = [one for one in range(200) for _ in range(one % 8)]
    return pd.DataFrame({"customer": customers, "paid_at": "2024-01-01T12:00:00Z"})


def upload_payments(trainer: Trainer, rows: pd.DataFrame) -> None:
    """Replace the view's source."""
    with trainer.store() as store:
        store.put_object(Bucket=BUCKET, Key=_KEY, Body=rows.to_csv(index=False))


def deploy_loyalty(trainer: Trainer) -> None:
    """Train the model, fill its view, and wait until it is deployed."""
    stack = trainer.stack
    upload_payments(trainer, build_payments())
    done = stack.sluice("train", "-f", _write_project(trainer), "-n", NAMESPACE, "-o", "json")
    assert done.returncode == 0, done.stderr[-4000:]
    uri = json.loads(done.stdout)["model"]
    with trainer.store() as store, pytest.MonkeyPatch.context() as patch:
        keys = {name: b64decode(key).decode() for name, key in stack.secret(STORE).items()}
        patch.setenv("AWS_ENDPOINT_URL", store.meta.endpoint_url)
        patch.setenv("AWS_ACCESS_KEY_ID", keys["accesskey"])
        patch.setenv("AWS_SECRET_ACCESS_KEY", keys["secretkey"])
        patch.setenv("AWS_DEFAULT_REGION", "us-east-1")
        done = stack.sluice("features", "fill", "--model", uri, "-n", NAMESPACE)
    assert done.returncode == 0, done.stderr[-4000:]
    spec = {"model": {"uri": uri, "requirements": ["sluice"]}, "strategy": {"type": "Immediate"}}
    head = {"apiVersion": "sluice.dev/v1alpha1", "kind": "ModelDeployment"}
    stack.apply(head | {"metadata": {"name": NAME}, "spec": spec})
    Deployment(stack=stack, name=NAME).await_phase("Healthy", uri)


def _write_project(trainer: Trainer) -> str:
    orders = pd.DataFrame({"customer": range(200), "at": "2024-02-01T12:00:00Z"})
    orders["loyal"] = (orders.customer % 8 >= 4).astype(int)
    view = {"name": VIEW, "source": {"path": f"s3://{BUCKET}/{_KEY}"}, "time": "paid_at"}
    project = {
        "name": NAME,
        "source": {"path": "orders.csv"},
        "time": "at",
        "views": [view | {"key": ["customer"], "aggregates": [{"name": "payments", "count": "*"}]}],
        "schema": [
            *({"name": name, "type": "integer"} for name in ("customer", "payments", "loyal")),
            {"name": "at", "type": "timestamp"},
        ],
        "target": {"column": "loyal"},
        "features": {"numeric": ["payments"]},
        "split": {"method": "stratified", "holdout": 0.3},
        "estimator": {"class": "sklearn.tree.DecisionTreeClassifier"},
    }
    (home := trainer.folder / NAME).mkdir()
    orders.to_csv(home / "orders.csv", index=False)
    (home / "sluice.yaml").write_text(json.dumps(project))
    return str(home / "sluice.yaml")
