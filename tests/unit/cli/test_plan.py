"""`sluice rollout plan` and `sluice apply` with templates on the command line."""

import json
import subprocess
from pathlib import Path

import pytest
import yaml
from support.admission.objects import ERRORS, SLO, deployment, template
from support.cli import command_line
from support.cli.printed import assert_error
from support.messages import assert_message

BORROWING = deployment(gates=[], gateTemplates=[{"name": "house"}])


def sluice(folder: Path, *words: str) -> "subprocess.CompletedProcess[str]":
    return command_line.sluice(folder, *words)


def written(folder: Path, *documents: dict) -> Path:
    path = folder / "churn.yaml"
    path.write_text(yaml.safe_dump_all(documents))
    return path


def planned(folder: Path, *documents: dict) -> dict:
    written(folder, *documents)
    done = sluice(folder, "rollout", "plan", "-f", "churn.yaml", "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_a_minimal_strategy_is_expanded_to_its_steps_and_gates(tmp_path):
    plan = planned(tmp_path, deployment(strategy={"type": "Canary"}, gates=[]))
    assert plan["filled"] is True
    assert [step["weight"] for step in plan["steps"]] == [1, 1, 5, 5, 25, 25, 50, 50, 100]
    assert_message(plan["steps"][3]["ends"], "slo", "10m", "24h", "Pause")
    assert {gate["name"]: gate["from"] for gate in plan["gates"]} == {
        "slo": "strategy",
        "errors": "strategy",
        "latency": "strategy",
    }
    assert (plan["guardrailAlpha"], plan["objectiveAlpha"]) == (0.02, 0.01)


def test_a_plan_shows_whether_quality_is_gated_and_how_many_labels_it_needs(tmp_path):
    plan = planned(tmp_path, deployment(strategy={"type": "Canary"}, gates=[]))
    assert plan["quality"]["required"] is False
    assert plan["builtinGates"] == ["rejections", "canary-quality"]
    assert plan["totalGuardrailAlpha"] == 0.024
    assert plan["builtinGatesWithViews"] == ["rejections", "canary-quality", "skew"]
    assert plan["totalGuardrailAlphaWithViews"] == 0.0245
    gate = {"name": "quality", "metric": "Accuracy", "comparison": "Paired"}
    plan = planned(tmp_path, deployment(strategy={"type": "Shadow"}, gates=[gate]))
    assert plan["quality"]["required"] is True
    similar, dissimilar = (one["labels"] for one in plan["gates"][0]["labelsNeeded"])
    assert 500 < similar < dissimilar < 5000


def test_gates_of_a_template_in_the_same_file_are_shown_as_such(tmp_path):
    plan = planned(tmp_path, template(ERRORS, SLO), BORROWING)
    assert [(gate["name"], gate["from"]) for gate in plan["gates"]] == [
        ("errors", "template"),
        ("slo", "template"),
    ]
    assert plan["filled"] is False


def test_a_plan_shows_when_each_step_ends_and_which_gate_only_monitors(tmp_path):
    steps = [
        {"setWeight": 10},
        {"analysis": {"gates": ["errors"], "maxDuration": "2h"}},
        {"pause": {}},
        {"approval": {"timeout": "24h", "onTimeout": "Rollback"}},
    ]
    strategy = {"type": "Canary", "steps": steps}
    written(tmp_path, deployment(strategy=strategy, gates=[ERRORS, SLO]))
    shown = sluice(tmp_path, "rollout", "plan", "-f", "churn.yaml").stdout
    assert_message(shown, "errors", "slo", "2h", "Pause", "24h", "Rollback", "30m")


def test_a_template_is_applied_with_the_deployment_that_references_it(tmp_path):
    written(tmp_path, BORROWING, template(ERRORS))
    done = sluice(tmp_path, "apply", "-f", "churn.yaml")
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()[:2]
    assert [line.split()[0] for line in lines] == ["gatetemplate/house", "modeldeployment/churn"]
    assert_message("\n".join(lines))


def test_a_deployment_with_an_unknown_template_is_refused(tmp_path):
    written(tmp_path, BORROWING)
    refused = sluice(tmp_path, "apply", "-f", "churn.yaml")
    assert refused.returncode == 1
    assert_error(refused.stderr, "MissingTemplate", "churn: spec.gateTemplates[0]", "'house'")
    assert not list((tmp_path / ".sluice").glob("deployments/*"))


def test_local_mode_accepts_a_name_that_a_cluster_refuses_with_a_warning(tmp_path):
    wanted = deployment(backend={"type": "SeldonV1"}) | {"metadata": {"name": "2024-sales"}}
    written(tmp_path, wanted)
    for words in (("rollout", "plan"), ("apply",)):
        done = sluice(tmp_path, *words, "-f", "churn.yaml", "--home", "home")
        assert done.returncode == 0, done.stderr
        assert_message(done.stderr.splitlines()[0], "2024-sales: metadata.name", "SeldonV1")


def test_a_template_may_be_applied_before_its_deployment(tmp_path):
    for document in (template(ERRORS), BORROWING):
        written(tmp_path, document)
        assert sluice(tmp_path, "apply", "-f", "churn.yaml").returncode == 0


def test_a_template_edit_that_breaks_a_deployment_is_refused_entirely(tmp_path):
    written(tmp_path, template(ERRORS), deployment(gates=[SLO], gateTemplates=[{"name": "house"}]))
    assert sluice(tmp_path, "apply", "-f", "churn.yaml").returncode == 0
    written(tmp_path, template(ERRORS | {"alpha": "0.045"}))
    refused = sluice(tmp_path, "apply", "-f", "churn.yaml")
    assert refused.returncode == 1
    assert_error(refused.stderr, "RuleViolation", "churn", "gateTemplates", "spec.gates")
    kept = tmp_path / ".sluice" / "objects" / "gatetemplates" / "default" / "house.json"
    assert "0.045" not in kept.read_text()


@pytest.mark.parametrize("kind", ["GateTemplate", "ClusterGateTemplate"])
def test_a_file_with_only_templates_has_no_plan(tmp_path, kind):
    written(tmp_path, template(ERRORS, kind=kind))
    refused = sluice(tmp_path, "rollout", "plan", "-f", "churn.yaml")
    assert refused.returncode == 1
    assert_error(refused.stderr, "MissingDeployment", "ModelDeployment")
