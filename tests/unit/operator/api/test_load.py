"""Loading a ModelDeployment: which documents are accepted, and how errors are reported."""

from copy import deepcopy
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import yaml
from sluice_core.api.load import load, load_documents, parse
from sluice_core.api.v1alpha1 import Comparison, GateRole
from sluice_core.errors import SpecError
from support.messages import assert_message, raises

GOOD: dict[str, Any] = {
    "apiVersion": "sluice.dev/v1alpha1",
    "kind": "ModelDeployment",
    "metadata": {"name": "churn", "labels": {"team": "growth"}},
    "spec": {
        "model": {"uri": "models:/churn/3"},
        "strategy": {
            "type": "Canary",
            "steps": [
                {"mirror": {"percent": 20}},
                {"analysis": {"gates": ["acc"], "minDuration": "30s", "maxDuration": "1h30m"}},
                {"mirror": {"percent": 0}},
                {"setWeight": 10},
                {"setWeight": 50},
            ],
        },
        "gates": [
            {"name": "errors", "metric": "ErrorRate", "margin": "1.5"},
            {
                "name": "acc",
                "metric": "Accuracy",
                "comparison": "Paired",
                "role": "Objective",
                "margin": "0.02",
            },
        ],
    },
}


def changed(path: str, value: Any) -> dict[str, Any]:
    """Return the valid document with one value replaced. A path ending in `-` removes the key."""
    document = deepcopy(GOOD)
    *parents, last = path.removesuffix("-").split(".")
    at: Any = document
    for part in parents:
        at = at[int(part)] if part.isdigit() else at[part]
    if path.endswith("-"):
        del at[last]
    else:
        at[int(last) if last.isdigit() else last] = value
    return document


def test_a_valid_document_gets_its_defaults() -> None:
    spec = parse(GOOD).spec
    assert spec.gate("errors").role is GateRole.GUARDRAIL
    assert spec.gate("acc").comparison is Comparison.PAIRED
    assert spec.progress_deadline == timedelta(minutes=10)
    assert spec.strategy.steps[1].analysis is not None
    assert spec.strategy.steps[1].analysis.max_duration == timedelta(minutes=90)


def test_a_parsed_document_round_trips() -> None:
    wanted = parse(GOOD)
    assert parse(wanted.to_dict()) == wanted


STEPS = "spec.strategy.steps"
BAD = {
    "unknown field": (changed("spec.stratgy", {}), "UnknownField", ["spec.stratgy", "strategy"]),
    "unknown field in a step": (
        changed(f"{STEPS}.3", {"setweight": 10}),
        "UnknownField",
        ["spec.strategy.steps[3].setweight", "setWeight"],
    ),
    "missing model": (changed("spec.model-", None), "MissingField", ["spec.model"]),
    "no scheme": (
        changed("spec.model.uri", "churn/3"),
        "MissingUriScheme",
        ["spec.model.uri", "'churn/3'"],
    ),
    "falling weights": (
        changed(f"{STEPS}.4.setWeight", 5),
        "weights-rise",
        ["spec.strategy.steps[4].setWeight", 5, 10],
    ),
    "weight over 100": (changed(f"{STEPS}.4.setWeight", 101), "InvalidValue", ["setWeight", 100]),
    "two kinds in a step": (
        changed(f"{STEPS}.3", {"setWeight": 10, "pause": {}}),
        "one-kind-per-step",
        ["spec.strategy.steps[3]", 2],
    ),
    "a step of no kind": (
        changed(f"{STEPS}.3", {"name": "x"}),
        "one-kind-per-step",
        ["spec.strategy.steps[3]", 0],
    ),
    "unknown gate": (
        changed(f"{STEPS}.1.analysis.gates", ["accuracy"]),
        "analysis-names-known-gates",
        ["'accuracy'", "spec.gates", "acc, errors"],
    ),
    "two gates of one name": (
        changed("spec.gates.1.name", "errors"),
        "DuplicateName",
        [2, "'errors'"],
    ),
    "paired without a mirror": (
        changed(STEPS, [{"setWeight": 10}]),
        "pairs-need-a-mirror",
        ["spec.gates[1] (acc)", "Paired", "mirror"],
    ),
    "ratio of one": (
        changed("spec.gates.0.margin", "1"),
        "margin-is-a-ratio",
        ["spec.gates[0]", "margin", 1.5],
    ),
    "margin in words": (changed("spec.gates.0.margin", "much"), "InvalidDecimal", ["'much'"]),
    "loss of all": (
        changed("spec.gates.1.margin", "1"),
        "margin-is-a-loss",
        ["spec.gates[1]", "margin"],
    ),
    "alpha too large": (changed("spec.gates.0.alpha", "0.2"), "InvalidValue", ["alpha", 0.05]),
    "bad duration": (
        changed(f"{STEPS}.1.analysis.maxDuration", "1 hour"),
        "InvalidDuration",
        ["'1 hour'", "30s", "1h30m", "7d"],
    ),
    "least longer than most": (
        changed(f"{STEPS}.1.analysis.minDuration", "2h"),
        "analysis-has-a-span",
        ["minDuration", "maxDuration"],
    ),
    "deadline too short": (
        changed("spec.progressDeadline", "5s"),
        "InvalidValue",
        ["spec.progressDeadline"],
    ),
    "no experiment": (
        changed("spec.strategy", {"type": "ABTest"}),
        "experiment-is-needed",
        ["ABTest", "experiment"],
    ),
    "shadow with weight": (
        changed("spec.strategy.type", "Shadow"),
        "shadow-sets-no-weight",
        ["Shadow", STEPS],
    ),
    "immediate with steps": (
        changed("spec.strategy.type", "Immediate"),
        "steps-are-not-needed",
        ["Immediate", STEPS],
    ),
    "unknown strategy": (changed("spec.strategy.type", "BigBang"), "InvalidValue", ["'Canary'"]),
    "unpaired accuracy": (
        changed("spec.gates.1", {"name": "acc", "metric": "Accuracy"}),
        "labels-are-needed",
        ["spec.gates[1] (acc).labels"],
    ),
    "an unknown metric": (
        changed("spec.gates.0", {"name": "x", "metric": "Eror"}),
        "InvalidValue",
        ["spec.gates[0].metric", "'Eror'", "'ErrorRate'"],
    ),
    "long name": (changed("metadata.name", "x" * 46), "InvalidValue", ["metadata.name", 45]),
    "another version": (changed("apiVersion", "sluice.dev/v9"), "InvalidValue", ["apiVersion"]),
    "gates that only observe": (
        changed("spec.gates", [{**GOOD["spec"]["gates"][1], "role": "Observe"}]),
        "some-gate-is-enforced",
        ["Guardrail", "Objective"],
    ),
}


@pytest.mark.parametrize(("document", "cause", "names"), BAD.values(), ids=BAD.keys())
def test_an_error_is_reported_with_its_field_and_a_remedy(document, cause, names) -> None:
    with pytest.raises(SpecError) as error:
        parse(document)
    assert cause in [problem.rule or problem.code for problem in error.value.problems]
    assert_message(error.value, *names)


def test_guardrails_share_one_budget_of_false_rollbacks() -> None:
    gate = {"metric": "ErrorRate", "margin": "2", "alpha": "0.02"}
    document = changed("spec.gates", [{**gate, "name": name} for name in ("a", "b", "c")])
    document["spec"]["strategy"]["steps"] = [{"setWeight": 10}]
    with raises(SpecError, "RuleViolation", 0.06, 0.05):
        parse(document)


def test_all_errors_are_reported_at_once() -> None:
    document = changed(f"{STEPS}.4.setWeight", 5)
    document["spec"]["gates"][0]["margin"] = "1"
    with pytest.raises(SpecError) as error:
        parse(document)
    assert len(str(error.value).splitlines()) == 2


def test_the_error_message_names_the_file(tmp_path: Path) -> None:
    path = tmp_path / "churn.yaml"
    path.write_text(yaml.safe_dump(changed("spec.model-", None)))
    with raises(SpecError, "MissingField", "churn.yaml: spec.model"):
        load(path)


def test_invalid_yaml_is_reported_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "churn.yaml"
    path.write_text("spec: [1, 2\nkind: x")
    with raises(SpecError, "InvalidYaml", "line 2"):
        load(path)


def test_a_missing_file_is_reported(tmp_path: Path) -> None:
    with raises(SpecError, "UnreadableFile", "No such file"):
        load(tmp_path / "absent.yaml")


WRONG_FILES = {
    "tab": (b"spec:\n\tmodel: {}", "InvalidYaml", ["line 2", "column 1"]),
    "code page": ("# Kündigung".encode("cp1252"), "InvalidEncoding", ["line 1", "UTF-8"]),
    "kind": (b"kind: Deployment", "UnknownKind", ["'Deployment'", "ModelDeployment"]),
    "no name": (b"kind: [a]", "UnknownKind", ["['a']"]),
}


@pytest.mark.parametrize(("content", "code", "names"), WRONG_FILES.values(), ids=WRONG_FILES.keys())
def test_an_invalid_file_is_reported_with_a_remedy(tmp_path: Path, content, code, names) -> None:
    path = tmp_path / "churn.yaml"
    path.write_bytes(content)
    with raises(SpecError, code, *names):
        load(path)


def test_errors_in_a_multi_document_file_name_their_document(tmp_path: Path) -> None:
    path = tmp_path / "churn.yaml"
    wrong = changed("spec.model-", None), changed("kind", "List")
    path.write_text(yaml.safe_dump_all([GOOD, *wrong]))
    with pytest.raises(SpecError) as error:
        load_documents(path)
    second, third = error.value.problems
    assert (second.code, second.field, third.code) == ("MissingField", "spec.model", "UnknownKind")
    assert_message(second.message, path, "document 2", "spec.model")
    assert_message(third.message, path, "document 3", "'List'")
    assert str(error.value).splitlines() == [second.message, third.message]


@pytest.mark.parametrize(
    ("line", "code", "names"),
    [
        ("access:", "EmptyField", ["spec.access"]),
        ("fallback:", "EmptyField", ["spec.fallback"]),
        ("outputs:", "EmptyField", ["spec.outputs"]),
        ("access: {tokens: {}, allowedClients: }", "EmptyField", ["spec.access.allowedClients"]),
        ("access: {tokens: {}, allowedClients: shop}", "InvalidType", ["allowedClients"]),
        ("access: {anonymous: 'true'}", "InvalidType", ["anonymous", "true", "false"]),
        (
            "access: {oidc: {issuer: shop, audiences: [a], jwksUri: 'http://login.example/keys'}}",
            "InvalidValue",
            ["jwksUri", "https://HOST/PATH"],
        ),
        ("access: {limits: {clients: [shop]}}", "InvalidType", ["requests, per"]),
        ("fallback: {default: 0}", "InvalidType", ["value, datatype"]),
        ("outputs: {classes: [0, no]}", "InvalidType", ["spec.outputs.classes[0]"]),
        ("autoscaling: {maxReplicas: '3'}", "InvalidType", ["spec.autoscaling.maxReplicas"]),
    ],
)
def test_an_empty_or_mistyped_field_is_reported_with_the_expected_form(
    tmp_path: Path, line: str, code: str, names: list[str]
) -> None:
    file = tmp_path / "churn.yaml"
    file.write_text(f"{yaml.safe_dump(GOOD)}  {line}\n")
    with raises(SpecError, code, *names):
        load(file)
