"""A real MLflow with three versions of one model."""

from collections.abc import Iterator

import pytest
from support.models.mlflow_app import Mlflow, mlflow_in_process


@pytest.fixture(scope="module")
def empty_mlflow(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mlflow]:
    with mlflow_in_process(tmp_path_factory.mktemp("mlflow")) as mlflow:
        yield mlflow


@pytest.fixture
def mlflow(empty_mlflow: Mlflow) -> Iterator[Mlflow]:
    """`challenger` names the first version."""
    empty_mlflow.is_away, empty_mlflow.errors = False, {}
    empty_mlflow.register(*(f"s3://models/churn/{number}" for number in (1, 2, 3)))
    empty_mlflow.move(1)
    yield empty_mlflow
    empty_mlflow.client.delete_registered_model("churn")
