"""The object that a pipeline applies."""

from dataclasses import replace

import pytest
from sluice.services.kubeflow_ui.steps import Release, deploy_release
from sluice_components.deploy.stage import ModelVersion, build_deployment, deploy_version
from sluice_components.errors import DeployError
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.kube.memory_api_server import MemoryApiServer

SECOND = ModelVersion(name="tumours", number="2", digest=f"sha256:{'2' * 64}")


def test_server_generated_metadata_is_removed_from_an_exported_manifest():
    copied = {"name": "tumours", "uid": "1", "resourceVersion": "7", "labels": {"team": "health"}}
    made = build_deployment({"metadata": copied, "spec": {}}, SECOND, "ml")
    assert made["metadata"] == {"name": "tumours", "labels": {"team": "health"}, "namespace": "ml"}
    assert made["spec"]["model"] == {"uri": "models:/tumours/2", "digest": SECOND.digest}


MANIFEST = {"metadata": {"name": "tumours"}, "spec": {"strategy": {"type": "Shadow"}}}


def serve(uri, **status):
    cluster = MemoryApiServer()
    body = build_deployment(MANIFEST, SECOND, "ml")
    body["spec"]["model"] = {"uri": uri}
    cluster.replace_status(
        MODEL_DEPLOYMENT, cluster.create(MODEL_DEPLOYMENT, body) | {"status": status}
    )
    return cluster


def read_uri(cluster):
    return cluster.get(MODEL_DEPLOYMENT, "ml", "tumours")["spec"]["model"]["uri"]


def from_project(cluster, version):
    return deploy_version(cluster, MANIFEST, version, "ml", wait_seconds=0)["note"]


def from_form(cluster, version):
    release = Release(namespace="ml", name="tumours", version=version, alias="challenger")
    return " ".join(deploy_release(cluster, release, None))


@pytest.fixture(params=[from_project, from_form])
def run(request):
    return request.param


def test_a_slow_run_keeps_a_version_that_was_registered_later(run):
    cluster = serve(later := "models:/tumours/10")
    assert f"{SECOND.uri} was not deployed" in run(cluster, SECOND)
    assert read_uri(cluster) == later


def test_a_later_run_that_reuses_an_earlier_version_deploys_it(run):
    cluster = serve("models:/tumours/10")
    run(cluster, replace(SECOND, newest="10"))
    assert read_uri(cluster) == SECOND.uri


def test_a_step_that_waits_fails_if_a_later_version_stays():
    with pytest.raises(DeployError, match="registered later") as raised:
        deploy_version(serve("models:/tumours/3"), MANIFEST, SECOND, "ml", wait_seconds=60)
    assert raised.value.code == "ModelNotPromoted"


@pytest.mark.parametrize(
    ("phase", "role", "ended"),
    [
        ("Shadowing", "candidate", "the rollout"),
        ("Paused", "candidate", "the rollout"),
        ("Baking", "stable", "the bake period"),
        ("Healthy", "stable", ""),
        ("RollingBack", "candidate", ""),
    ],
)
def test_a_run_reports_the_rollout_that_it_ends(run, phase, role, ended):
    cluster = serve(first := "models:/tumours/1", phase=phase, **{role: {"uri": first}})
    note = run(cluster, SECOND)
    assert f"This ends {ended} of {first}" in note if ended else "This ends" not in note
