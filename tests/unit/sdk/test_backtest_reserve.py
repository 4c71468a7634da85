"""A policy whose backtest step could never get rows is reported when it is applied."""

import pytest
from sluice.services.installation.local.apply import apply_documents
from sluice.services.messages.notices import Listener, listen
from sluice_components.project.template import commented_template
from sluice_core.api.load import Documents
from sluice_core.api.v1alpha1 import ModelDeployment

API_VERSION = "sluice.dev/v1alpha1"
KIND = "ModelDeployment"


@pytest.mark.parametrize(
    ("more", "count"), [("", 1), ("reserve: {share: 0.1}", 0), ("time: signed_up", 0)]
)
def test_retraining_on_all_rows_gives_a_warning(tmp_path, more, count):
    text = commented_template("loyal").replace("\ntime: signed_up", "")
    text = text.replace("temporal, holdout: 0.2, gap: 0s", "random, holdout: 0.2")
    (tmp_path / "sluice.yaml").write_text(f"{text}\n{more}\n")
    steps = [{"backtest": {}}, {"mirror": {"percent": 100}}]
    spec = {
        "model": {"uri": "models:/loyal@challenger"},
        "strategy": {"type": "Shadow", "steps": steps, "ungated": True},
        "retraining": {"project": "sluice.yaml"},
    }
    plain = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "loyal"}, "spec": spec}
    wanted, warnings = Documents(deployments=(ModelDeployment.model_validate(plain),)), []
    with listen(Listener(warn=warnings.append)):
        apply_documents(wanted, tmp_path / ".sluice", tmp_path)
    assert sum("reserve" in one for one in warnings) == count
