"""The CRDs from `kubectl apply -f manifests/crd`: defaults, descriptions, columns and status."""

from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import httpx
import pytest
import yaml
from sluice_core.api.crd import RESOURCES, build_schema
from sluice_core.api.load import parse, parse_template
from sluice_core.api.status import (
    ModelDeploymentStatus,
)
from sluice_core.api.v1alpha1 import Spec
from support.admission.objects import action, deployment, run
from support.house import Snippet, snippets
from support.kube.control_plane import ControlPlane
from support.kube.sluice_kinds import MANIFESTS, Admission, install_kinds, resource

SAMPLES = sorted((MANIFESTS / "samples").glob("*.yaml"))
ACTIONS = [s for s in snippets("yaml") if "kind: RolloutAction" in s.text]
AT = datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)
STATUS = ModelDeploymentStatus.model_validate(
    {
        "observedGeneration": 1,
        "phase": "Progressing",
        "message": "Waiting for slo; 240 s left",
        "since": AT,
        "stable": {"name": "churn-11111111", "uri": "models:/churn/1", "model": "churn/1"},
        "candidate": {"name": "churn-22222222", "uri": "models:/churn/2", "model": "churn/2"},
        "attempt": 2,
        "step": {
            "index": 1,
            "total": 4,
            "title": "analysis",
            "display": "2/4 analysis",
            "since": AT,
        },
        "traffic": {"desiredWeight": 10, "observedWeight": 7, "peakWeight": 10, "epoch": 5},
        "verdict": "1 safe, 1 open",
        "gates": [
            {"name": "slo", "verdict": "Safe", "samples": 412, "estimate": 0.1, "eHarm": 1e-17}
        ],
        "conditions": [
            {
                "type": "Ready",
                "status": "True",
                "reason": "StableServes",
                "lastTransitionTime": AT,
                "observedGeneration": 1,
            }
        ],
    }
)


@pytest.fixture(scope="module")
def client(control_plane: ControlPlane) -> Iterator[httpx.Client]:
    install_kinds(control_plane)
    with control_plane.client() as client:
        yield client


def created(client: httpx.Client, namespace: str, document, plural="modeldeployments"):
    answer = client.post(resource(namespace, plural), json=document)
    assert answer.status_code == httpx.codes.CREATED, answer.text
    return answer.json()


def put_status(client: httpx.Client, namespace: str, status):
    path = resource(namespace, "modeldeployments", "churn")
    answer = client.patch(
        f"{path}/status",
        json={"status": status},
        headers={"content-type": "application/merge-patch+json"},
    )
    assert answer.status_code == httpx.codes.OK, answer.text
    return client.get(path).json()


def explained(plane: ControlPlane, path: str) -> str:
    told = plane.kubectl("explain", path)
    assert told.returncode == 0, told.stderr
    return " ".join(told.stdout.split())


def shown(plane: ControlPlane, namespace: str, *arguments: str) -> dict[str, str]:
    """Return a table's only row, keyed by heading. Two spaces separate the columns."""
    told = plane.kubectl("get", "--namespace", namespace, *arguments).stdout.splitlines()
    heads = told[0].split()
    starts = [f"{told[0]} ".index(f"{head} ") for head in heads] + [None]
    cells = [told[1][a:b].strip() for a, b in pairwise(starts)]
    return dict(zip(heads, cells, strict=True))


def test_the_api_server_fills_in_the_defaults_of_the_types(client, namespace) -> None:
    body = created(client, namespace, deployment())
    expected = Spec.model_validate(deployment()["spec"]).to_dict()
    for gate in expected["gates"]:  # defaults that depend on the metric are set on reading
        for field in ("comparison", "role", "alpha"):
            del gate[field]
    assert body["spec"] == expected
    assert parse(deployment() | {"spec": body["spec"]}).spec == parse(deployment()).spec


@pytest.mark.parametrize("path", SAMPLES, ids=lambda path: path.stem)
def test_every_sample_is_admitted_with_the_same_defaults_as_in_local_mode(
    path: Path, client, namespace
):
    for document in yaml.safe_load_all(path.read_text()):
        plural = f"{document['kind'].lower()}s"
        assert Admission(client, namespace).says(document, plural) == ""
        body = created(client, namespace, document, plural)
        read = parse if document["kind"] == "ModelDeployment" else parse_template
        assert read(document | {"spec": body["spec"]}).spec == read(document).spec


def test_kubectl_applies_a_sample(control_plane: ControlPlane, client, namespace) -> None:
    told = control_plane.kubectl("apply", "-n", namespace, "-f", str(SAMPLES[0]))
    assert told.returncode == 0, told.stderr


def read_description(path: str) -> str:
    """Return the description of a kind or field from the schema, on one line."""
    kind, *fields = path.split(".")
    node = build_schema(next(one for one in RESOURCES if one.plural == f"{kind}s"))
    for field in fields:
        node = node.get("items", node)["properties"][field]
    return " ".join(node["description"].split())


@pytest.mark.parametrize(
    ("path", "child", "layout"),
    [
        ("modeldeployment", "", "{}"),
        ("modeldeployment.spec.strategy", "", "FIELD: strategy <Object> DESCRIPTION: {}"),
        ("modeldeployment.spec.strategy", ".steps", "{}"),
        ("modeldeployment.spec.strategy.steps", ".setWeight", "{}"),
        ("modeldeployment.spec.gates.role", "", "ENUM: Guardrail Objective Observe"),
        ("modeldeployment.status.traffic", ".observedWeight", "{}"),
        ("rolloutrun.status.decisions", ".gates", "{}"),
        ("rolloutaction.spec.revision", "", "{}"),
    ],
)
def test_kubectl_explain_shows_our_field_description(
    path, child, layout, control_plane, client
) -> None:
    description = read_description(path + child)
    assert description
    assert layout.format(description) in explained(control_plane, path)


@pytest.mark.parametrize("resource_", RESOURCES, ids=lambda resource: resource.plural)
def test_a_kind_is_found_by_its_short_name_and_its_category(
    resource_, control_plane: ControlPlane, client
) -> None:
    told = control_plane.kubectl("api-resources", "--categories", "sluice", "--no-headers")
    rows = (line.split() for line in told.stdout.splitlines())
    short_names = [row[1] for row in rows if row[0] == resource_.plural]
    # `kubectl delete sluice --all` ignores the namespace for cluster-scoped kinds.
    is_policy = resource_.plural == "governancepolicies"
    assert short_names == ([] if is_policy else [resource_.short_name])


def test_kubectl_shows_the_state_of_a_rollout(control_plane, client, namespace) -> None:
    created(client, namespace, deployment())
    put_status(client, namespace, STATUS.to_dict())
    first = ["NAME", "READY", "PHASE", "MODEL", "CANDIDATE-MODEL", "STEP", "VERDICT", "AGE"]
    assert list(shown(control_plane, namespace, "mdep", "churn")) == first
    row = shown(control_plane, namespace, "mdep", "churn", "-o", "wide")
    del row["AGE"]
    assert "Waiting for slo; 240 s left" in row.pop("MESSAGE")
    assert row == {
        "NAME": "churn",
        "PHASE": "Progressing",
        "STEP": "2/4 analysis",
        "WEIGHT": "10",
        "OBSERVED": "7",
        "VERDICT": "1 safe, 1 open",
        "STABLE": "churn-11111111",
        "CANDIDATE": "churn-22222222",
        "READY": "True",
        "MODEL": "churn/1",
        "CANDIDATE-MODEL": "churn/2",
    }


def test_kubectl_shows_runs_and_actions(control_plane, client, namespace) -> None:
    created(client, namespace, run("churn-22222222"), "rolloutruns")
    created(client, namespace, action("Promote", by="ann"), "rolloutactions")
    assert shown(control_plane, namespace, "rrun")["REVISION"] == "churn-22222222"
    row = shown(control_plane, namespace, "ract")
    assert (row["TARGET"], row["VERB"], row["BY"]) == ("churn", "Promote", "ann")


@pytest.mark.parametrize(("model", "page"), [(None, ""), ("churn/2", "3")])
def test_kubectl_shows_the_model_of_a_run_and_only_real_page_numbers(
    model, page, control_plane, client, namespace
) -> None:
    body = run("churn-22222222")
    body["spec"] |= {"model": model} if model else {}
    body["spec"]["page"] = int(page or 0)
    created(client, namespace, body, "rolloutruns")
    row = shown(control_plane, namespace, "rrun", "-o", "wide")
    assert (row["MODEL"], row["PAGE"]) == (model or body["spec"]["uri"], page or "0")


def test_kubectl_shows_the_signals_of_an_incident_as_text(control_plane, client, namespace) -> None:
    spec = {"deployment": "churn", "number": 1, "revision": "churn-11111111"}
    body = deployment() | {"kind": "Incident", "spec": spec}
    body = created(client, namespace, body, "incidents")
    body["status"] = {"signals": ["InputDrift", "Decay"], "signalNames": "InputDrift,Decay"}
    client.put(resource(namespace, "incidents", "churn/status"), json=body).raise_for_status()
    assert shown(control_plane, namespace, "minc")["SIGNALS"] == "InputDrift,Decay"


def test_kubectl_waits_for_a_condition(control_plane, client, namespace) -> None:
    created(client, namespace, deployment())
    put_status(client, namespace, STATUS.to_dict())
    told = control_plane.kubectl(
        "wait", "-n", namespace, "--for=condition=Ready", "--timeout=5s", "mdep/churn"
    )
    assert told.returncode == 0, told.stderr


def test_a_status_round_trips_exactly(client, namespace) -> None:
    created(client, namespace, deployment())
    body = put_status(client, namespace, STATUS.to_dict())
    assert ModelDeploymentStatus.model_validate(body["status"]) == STATUS


def test_an_empty_status_is_admitted(client, namespace) -> None:
    created(client, namespace, deployment())
    body = put_status(client, namespace, ModelDeploymentStatus().to_dict())
    assert ModelDeploymentStatus.model_validate(body["status"]) == ModelDeploymentStatus()


def test_an_overlong_status_message_is_truncated_and_not_rejected(client, namespace) -> None:
    created(client, namespace, deployment())
    status = ModelDeploymentStatus(message="é" * 100_000)
    body = put_status(client, namespace, status.to_dict())
    assert ModelDeploymentStatus.model_validate(body["status"]) == status


def test_writing_the_spec_does_not_change_the_status(client, namespace) -> None:
    body = created(client, namespace, deployment() | {"status": STATUS.to_dict()})
    assert "status" not in body


def test_writing_the_status_does_not_change_the_spec(client, namespace) -> None:
    before = created(client, namespace, deployment())
    path = resource(namespace, "modeldeployments", "churn")
    changed = before | {"spec": deployment(suspend=True)["spec"], "status": STATUS.to_dict()}
    client.put(f"{path}/status", json=changed).raise_for_status()
    after = client.get(path).json()
    assert (after["spec"], after["metadata"]["generation"]) == (before["spec"], 1)
    assert after["status"]["phase"] == "Progressing"


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"strategee": {}}, "spec.strategee"),
        ({"model": {"uri": "models:/a/1", "urn": "x"}}, "spec.model.urn"),
        (
            {"strategy": {"type": "Canary", "steps": [{"setWieght": 1}]}},
            "spec.strategy.steps[0].setWieght",
        ),
    ],
)
def test_an_unknown_field_is_rejected_by_strict_validation(spec, field, client, namespace) -> None:
    assert f'unknown field "{field}"' in Admission(client, namespace).says(deployment(**spec))


def test_two_gates_with_the_same_name_are_rejected(client, namespace) -> None:
    gate = deployment()["spec"]["gates"][0]
    assert "Duplicate value" in Admission(client, namespace).says(deployment(gates=[gate, gate]))


def test_gates_of_two_field_managers_are_merged_by_name(control_plane, client, namespace) -> None:
    created(client, namespace, deployment())
    mine = deployment(gates=[{"name": "slo", "metric": "ErrorRate", "margin": "3"}])
    answer = client.patch(
        resource(namespace, "modeldeployments", "churn"),
        params={"fieldManager": "another", "force": "true"},
        headers={"content-type": "application/apply-patch+yaml"},
        json=mine,
    )
    assert {gate["name"] for gate in answer.json()["spec"]["gates"]} == {"errors", "slo"}


def test_an_action_with_an_unknown_verb_is_rejected(client, namespace) -> None:
    answer = Admission(client, namespace).says(action("Explode"), "rolloutactions")
    assert 'Unsupported value: "Explode"' in answer


@pytest.mark.parametrize("snippet", ACTIONS, ids=str)
def test_an_action_from_the_docs_is_admitted(snippet: Snippet, client, namespace) -> None:
    assert Admission(client, namespace).says(yaml.safe_load(snippet.text), "rolloutactions") == ""


def test_the_docs_contain_an_action() -> None:
    assert ACTIONS
