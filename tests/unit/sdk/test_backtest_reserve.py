"""A policy whose backtest step could never get rows is reported when it is applied."""

import json

import pytest
from sluice_components.project.template import commented_template
from support.cli.command_line import sluice as run_command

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
    (tmp_path / "loyal.yaml").write_text(json.dumps(plain))

    done = run_command(tmp_path, "apply", "-f", "loyal.yaml")

    assert done.returncode == 0, done.stderr
    assert sum("reserve" in one for one in done.stderr.splitlines()) == count
