"""A trained version has the classes of the imported one before it."""

import pytest
import sluice
from sklearn.linear_model import LogisticRegression
from sluice._helper import SHARED
from sluice_components.project.load import load_project
from support.cli import command_line
from support.models.importing import INPUTS, TRAIN

pytestmark = [pytest.mark.integration, pytest.mark.filterwarnings("ignore")]
ROWS = TRAIN[[*INPUTS, "left"]]


@pytest.fixture
def client(tmp_path):
    yield sluice.Client(workspace=tmp_path / "build/sluice")
    SHARED.stop()


def register(client, labels):
    client.import_model(LogisticRegression().fit(ROWS[INPUTS], labels), ROWS, name="churn")


def test_training_keeps_numeric_classes(client):
    register(client, (ROWS["left"] == "yes").astype(int))

    run = client.train(ROWS, target="left", name="churn", estimator=LogisticRegression())

    assert client.load_model(run.model).classes == ("0", "1")


def test_a_drafted_project_keeps_text_classes(client, tmp_path):
    register(client, ROWS["left"])
    ROWS.to_csv(tmp_path / "rows.csv", index=False)

    done = command_line.sluice(tmp_path, "init", "churn", "--from", "rows.csv", "--target", "left")

    assert done.returncode == 0, done.stderr
    assert load_project(tmp_path / "sluice.yaml").columns[-1].type == "string"
