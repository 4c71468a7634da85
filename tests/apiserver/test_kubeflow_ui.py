"""Deployment from the Kubeflow UI, on a real API server with the permissions of its steps."""

from dataclasses import replace

import pytest
import yaml
from sluice.services.kubeflow_ui.steps import Release, connect, deploy_release
from sluice.services.policy.default_policy import build_quality_gate
from sluice_components import cluster
from sluice_components.deploy.stage import ModelVersion
from sluice_components.errors import ProjectError
from sluice_components.rbac import SERVICE_ACCOUNT, pipeline_runner_objects
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_package.package import ModelPackage
from support.eventually import eventually
from support.kube.sluice_kinds import install_kinds
from support.models.packages import loan_package

FIRST = ModelVersion(name="loans", number="1", digest=f"sha256:{'1' * 64}")
SECOND = ModelVersion(name="loans", number="2", digest=f"sha256:{'2' * 64}")


@pytest.fixture(scope="module")
def plane(control_plane):
    install_kinds(control_plane)
    return control_plane


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    folder = tmp_path_factory.mktemp("loans")
    loan_package(folder)
    return ModelPackage.open(folder)


@pytest.fixture
def deploy(plane, namespace, package):
    """Deploys a version, and returns the spec of the ModelDeployment."""
    plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(pipeline_runner_objects(namespace)))
    client = connect(plane.kubeconfig_for_service_account(namespace, SERVICE_ACCOUNT))
    eventually(lambda: client.allowed("get", MODEL_DEPLOYMENT, namespace))
    release = Release(namespace=namespace, name="loans", version=FIRST, alias="challenger")

    def run(version):
        deploy_release(client, replace(release, version=version), package)
        return client.get(MODEL_DEPLOYMENT, namespace, "loans")["spec"]

    return run


def apply_own(plane, namespace, **model):
    """Apply a policy as the `deploy` step of a compiled project does, and return the spec."""
    spec = {"model": model | {"replicas": 3}, "strategy": {"type": "Shadow"}}
    body = {"metadata": {"name": "loans", "namespace": namespace}, "spec": spec}
    return cluster.connect(plane.kubeconfig).apply(MODEL_DEPLOYMENT, body)["spec"]


def test_a_new_model_gets_the_default_policy_and_keeps_it(deploy, package):
    first = deploy(FIRST)
    quality = yaml.safe_load(f"{{{build_quality_gate(package).fields}}}")
    assert quality.items() <= first["gates"][0].items()
    assert first["strategy"]["steps"][2]["analysis"]["gates"][0] == "quality"
    assert first["model"]["uri"] == FIRST.uri
    assert deploy(SECOND) == first | {"model": first["model"] | {"uri": SECOND.uri}}


def test_an_existing_deployment_gets_only_the_new_model(plane, namespace, deploy):
    own = apply_own(plane, namespace, uri=FIRST.uri, digest=FIRST.digest)
    model = own["model"] | {"uri": SECOND.uri, "digest": SECOND.digest}
    assert deploy(SECOND) == own | {"model": model}


def test_a_deployment_keeps_following_the_alias(plane, namespace, deploy):
    own = apply_own(plane, namespace, uri="models:/loans@challenger")
    assert deploy(SECOND) == own


@pytest.mark.parametrize("uri", ["models:/loans@approved", "models:/loans-eu/4"])
def test_another_alias_or_model_is_not_replaced(plane, namespace, deploy, uri):
    apply_own(plane, namespace, uri=uri)
    with pytest.raises(ProjectError, match=uri) as raised:
        deploy(SECOND)
    assert raised.value.code == "DeploymentHasAnotherModel"


def test_a_slow_run_does_not_replace_a_later_version(deploy):
    later = deploy(replace(SECOND, number="10"))
    assert deploy(SECOND) == later


def test_a_later_run_can_return_to_a_version_that_it_reuses(deploy):
    deploy(SECOND)
    assert deploy(replace(FIRST, newest="2"))["model"]["uri"] == FIRST.uri
