"""`global.backend` selects what the charts install."""

import pytest
from sluice.services.doctor.crds import list_changes
from support.charts.helm import (
    WITHOUT_SELDON,
    HelmError,
    containers,
    named,
    pods,
    profile,
    rendered,
)


@pytest.mark.parametrize(
    ("backend", "has_seldon", "has_template"),
    [("SeldonV2", True, False), ("Kubernetes", False, True), ("Both", True, True)],
)
def test_one_value_selects_the_objects_and_the_permissions(backend, has_seldon, has_template):
    objects = rendered(profile("prod", f'global.backend="{backend}"'))
    names = {(one["kind"], one["metadata"]["name"]) for one in objects}
    rules = named(objects, "Role", "sluice-operator-gateway")["rules"]
    assert any("seldon.io" in one["apiVersion"] for one in objects) == has_seldon
    assert (("PodTemplate", "sluice-model-server") in names) == has_template
    assert any("deployments" in rule["resources"] for rule in rules) == has_template
    readers = [name for name, pod in pods(objects) if "SLUICE_BACKEND" in str(pod)]
    assert readers == ["Deployment sluice-operator"] * has_template


def test_without_seldon_new_deployments_get_the_kubernetes_type_and_doctor_accepts_that():
    def render_crd(*values):
        objects = rendered(profile("kind", *values))
        crd = named(objects, "CustomResourceDefinition", "modeldeployments.sluice.dev")
        return crd["spec"]["versions"][0]

    wanted, seen = render_crd(), render_crd(WITHOUT_SELDON)
    backend = seen["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["backend"]
    assert backend["default"]["type"] == backend["properties"]["type"]["default"] == "Kubernetes"
    assert list_changes(wanted, seen) == []


def test_only_the_download_gets_the_keys_of_the_object_store():
    pod = dict(pods(rendered(profile("kind", WITHOUT_SELDON))))["PodTemplate sluice-model-server"]
    assert [one["name"] for one in containers(pod) if "sluice-object-store" in str(one)] == [
        "download"
    ]
    assert pod["automountServiceAccountToken"] is False


@pytest.mark.parametrize(
    "value", ["seldon.gateway.install", "seldon.gateway.enforce", "operator.gateway.enabled"]
)
def test_the_backend_is_refused_without_a_configured_gateway(value):
    with pytest.raises(HelmError, match="the Kubernetes backend needs a gateway"):
        rendered(profile("kind", WITHOUT_SELDON, f"{value}=false"))


def test_every_client_of_mlflow_gets_its_workspace():
    values = ('global.mlflowWorkspace="risk"', 'seldon.packages.mlflowUrl="http://mlflow:5000"')
    objects = rendered(profile("kind", WITHOUT_SELDON, *values))
    found, variable = dict(pods(objects)), {"name": "MLFLOW_WORKSPACE", "value": "risk"}
    for name in ("operator", "monitor"):
        assert variable in found[f"Deployment sluice-{name}"]["containers"][0]["env"]
    assert variable in found["PodTemplate sluice-model-server"]["initContainers"][0]["env"]
    assert named(objects, "ConfigMap", "sluice-pipeline")["data"]["MLFLOW_WORKSPACE"] == "risk"


def test_only_the_operator_and_the_download_get_the_token_for_mlflow():
    values = (
        *('seldon.packages.mlflowUrl="http://mlflow:5000"', 'seldon.packages.mlflowSecret="entry"'),
        *('operator.secretUrls.existingSecret="entry"', 'operator.secretUrls.mlflowTokenKey="key"'),
    )
    found = dict(pods(rendered(profile("kind", WITHOUT_SELDON, *values))))
    server, operator = found["PodTemplate sluice-model-server"], found["Deployment sluice-operator"]
    assert [one["name"] for one in containers(server) if "'entry'" in str(one)] == ["download"]
    file = {"name": "SLUICE_MLFLOW_TOKEN_FILE", "value": "/etc/sluice/urls/key"}
    assert file in operator["containers"][0]["env"]
    assert "'entry'" in str(operator["volumes"])
