"""`sluice rollout plan` and `sluice apply` with templates on the command line."""

import json
import subprocess
from pathlib import Path

import pytest
import yaml
from sluice import Client
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice_core.api.v1alpha1 import Spec
from sluice_package.seal import seal
from support.admission.objects import ERRORS, SLO, deployment, template
from support.cli import command_line
from support.cli.printed import assert_error
from support.messages import assert_message
from support.models.packages import (
    LOAN_CONTRACT,
    amount_package,
    loan_profile,
    loans,
    write_model,
    write_segments,
)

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
    assert [step["weight"] for step in plan["steps"]] == [0, 0, 1, 1, 5, 5, 25, 25, 50, 50, 100]
    assert_message(plan["steps"][5]["ends"], "slo", "10m", "24h", "Pause")
    assert {gate["name"]: gate["from"] for gate in plan["gates"]} == {
        "slo": "strategy",
        "errors": "strategy",
        "latency": "strategy",
        "shadow-quality": "strategy",
    }
    assert (plan["guardrailAlpha"], plan["objectiveAlpha"]) == (0.022, 0.01)
    assert plan["quality"]["required"] is True


def test_a_plan_shows_whether_quality_is_gated_and_how_many_labels_it_needs(tmp_path):
    strategy = {"type": "Canary", "waitForQuality": False}
    plan = planned(tmp_path, deployment(strategy=strategy, gates=[]))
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


DETECTION = {"name": "quality", "metric": "Detection", "role": "Objective"}


def plan_shadow(folder: Path, gate: dict, *options: str, **spec) -> dict:
    written(folder, deployment(strategy={"type": "Shadow"}, gates=[gate], **spec))
    done = sluice(folder, "rollout", "plan", "-f", "churn.yaml", "-o", "json", *options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_the_days_follow_from_the_rate_the_coverage_and_the_delay(tmp_path):
    options = ("--rate", "2", "--label-coverage", "0.25", "--label-delay", "48h")
    gate = plan_shadow(tmp_path, DETECTION, *options)["gates"][0]
    needed = gate["labelsNeeded"][0]
    assert needed["positives"] == round(0.02 * needed["labels"])
    assert needed["days"] == pytest.approx(2 + needed["labels"] / 0.5 / 86_400, rel=1e-3)
    assert (gate["forecast"]["isReachable"], gate["forecast"]["warnings"]) == (True, [])


def test_a_verdict_beyond_the_time_limit_is_reported_with_remedies(tmp_path):
    forecast = plan_shadow(tmp_path, DETECTION, "--rate", "0.02")["gates"][0]["forecast"]
    assert forecast["isReachable"] is False
    assert_message(forecast["warnings"][0], "out of reach", "7 days", "maxDuration", "margin")


def test_a_maturity_beyond_the_retention_is_reported(tmp_path):
    Client(home=tmp_path / ".sluice").set_retention(30)
    gate = DETECTION | {"labels": {"maturity": "1440h", "default": "ok"}}
    forecast = plan_shadow(tmp_path, gate)["gates"][0]["forecast"]
    assert (forecast["isReachable"], forecast["limitDays"]) == (False, 87)
    assert_message(forecast["warnings"][0], "60 days", "30 days", "61")


def test_the_package_determines_the_built_in_guardrails(tmp_path):
    amount_package(tmp_path / "model")
    plan = plan_shadow(tmp_path, SLO, model={"uri": (tmp_path / "model").as_uri()})
    assert plan["packageProblem"] is None
    assert "MeanSquaredError" in {gate["metric"] for gate in plan["gates"]}


@pytest.mark.parametrize("option", ["--rate=0", "--rate=nan", "--label-coverage=2"])
def test_impossible_traffic_is_refused(tmp_path, option):
    written(tmp_path, deployment())
    refused = sluice(tmp_path, "rollout", "plan", "-f", "churn.yaml", option)
    assert_error(refused.stderr, "OutOfRange", option.partition("=")[0])


def test_the_forecast_uses_the_holdout_results(tmp_path):
    classes = [
        {"name": name, "rows": rows, "recall": 0.8, "precision": 0.4}
        for name, rows in zip(LOAN_CONTRACT.classes, (995, 5), strict=True)
    ]
    model, metrics = tmp_path / "model", {"per_class": classes, "metrics": {}}
    write_model(model, None)
    seal(
        model, contract=LOAN_CONTRACT, profile=loan_profile(), lineage={}, metrics=metrics, card=""
    )
    gate = plan_shadow(tmp_path, DETECTION, model={"uri": model.as_uri()})["gates"][0]
    assert_message(gate["forecast"]["basis"], "0.5%", "80%", "40%")
    assert gate["labelsNeeded"][0]["positives"] == round(0.005 * gate["labelsNeeded"][0]["labels"])


def test_of_two_classes_the_plan_guards_the_recall_of_the_smaller_one(tmp_path):
    model, target = tmp_path / "model", LOAN_CONTRACT.target
    write_model(model, None)
    seal(model, contract=LOAN_CONTRACT, profile=loan_profile(), lineage={}, metrics={}, card="")
    plan = plan_shadow(tmp_path, SLO, model={"uri": model.as_uri()})
    (gate,) = (one for one in plan["builtinGateDetails"] if one["name"] == "class-recall")
    smaller = loans()[target].value_counts().idxmin()
    assert f"in the class '{smaller}'" in gate["harmIf"]


@pytest.mark.parametrize("has_segments", [True, False])
def test_the_plan_describes_segments_only_if_the_package_has_some(tmp_path, has_segments):
    model = tmp_path / "model"
    write_model(model, None)
    if has_segments:
        write_segments(model)
    seal(model, contract=LOAN_CONTRACT, profile=loan_profile(), lineage={}, metrics={}, card="")
    gate = plan_shadow(tmp_path, DETECTION, model={"uri": model.as_uri()})["gates"][0]
    assert bool(gate["bySegment"]) is has_segments


@pytest.mark.parametrize(("maturity", "days"), [("24h", 30), ("1440h", 90)])
def test_the_assumed_retention_of_a_cluster_follows_the_maturity(maturity, days):
    gates = [SLO, DETECTION | {"labels": {"maturity": maturity}}]
    spec = Spec.model_validate(deployment(strategy={"type": "Shadow"}, gates=gates)["spec"])
    assert choose_installation(Target(namespace="shop")).assume_retention(spec).days == days
