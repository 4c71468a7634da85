"""`sluice rehearse` with gates on a model's objective."""

import json

import pytest
import yaml
from support.admission.objects import deployment
from support.cli.command_line import sluice

STEPS = [{"mirror": {"percent": 100}}, {"analysis": {"gates": ["quality"]}}]


def rehearse(folder, *words):
    gates = [{"name": "quality", "metric": "Detection", "margin": "0.3"}]
    strategy = {"type": "Shadow", "steps": STEPS}
    policy = deployment(strategy=strategy, gates=gates, rollback={"bake": "0s"})
    (folder / "fraud.yaml").write_text(yaml.safe_dump(policy))
    return sluice(folder, "rehearse", "-f", "fraud.yaml", "--runs=1", "-j1", "-o", "json", *words)


@pytest.mark.slow
def test_a_detector_is_rehearsed_with_lost_recall_and_the_assumptions_are_stated(tmp_path):
    report = json.loads(rehearse(tmp_path, "--prevalence=0.2", "--label-delay=1s").stdout)
    equal, *_, halved = report["candidates"]
    assert equal["ends"]["Promoted"]["probability"] == 1
    assert halved["causes"] == {"quality": 1}
    assert "20% positives" in report["setting"]


@pytest.mark.parametrize("option", ["--prevalence=0", "--recall=nan", "--auc=0.4"])
def test_impossible_figures_are_refused(tmp_path, option):
    assert "[OutOfRange]" in rehearse(tmp_path, option).stderr
