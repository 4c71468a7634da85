"""`sluice doctor --image` with a real API server.

No container runs here. A script named `docker` treats each image as the path of an interpreter.
"""

import json

import pytest
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT
from support.cli.command_line import sluice
from support.kube.sluice_kinds import install_kinds
from support.local.simulated import wanted
from support.models.environments import import_package, make_interpreter

DOCKER = '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done\nshift\nexec "$@"\n'


@pytest.fixture
def doctor(control_plane, namespace, tmp_path):
    install_kinds(control_plane)
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o700)
    where = ("--kubeconfig", control_plane.kubeconfig, "-n", namespace, "-o", "json")
    return lambda *words: sluice(tmp_path, "doctor", *words, *where, PATH=str(tmp_path))


def test_each_revision_is_tested_in_its_own_image(doctor, control_plane, namespace, tmp_path):
    api, uri = (
        KubernetesClient(login(control_plane.kubeconfig, "")),
        import_package(tmp_path).as_uri(),
    )
    metadata = {"name": "churn", "namespace": namespace}
    api.create(MODEL_DEPLOYMENT, wanted("1").to_dict() | {"metadata": metadata})
    status = {
        "phase": "Baking",
        "stable": {"name": "churn-2", "uri": uri, "requirements": [f"old@{0:016}"]},
        "previous": {"name": "churn-1", "uri": uri},
    }
    patch = ("--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))
    assert not control_plane.kubectl("patch", "mdep", "churn", "-n", namespace, *patch).stderr
    before = api.get(MODEL_DEPLOYMENT, namespace, "churn")
    old, new = (make_interpreter(tmp_path / str(version), version) for version in (1, 2))

    done = doctor("--image", new, "--image", f"old={old}")
    stable, undo = json.loads(done.stdout)["findings"]
    assert (done.returncode, stable["verdict"], undo["verdict"]) == (1, "ok", "failure")
    assert "scalekit 1 (now 2)" in undo["said"]
    assert sluice(tmp_path, *undo["next"].split()[1:]).returncode == 0
    stable, undo = json.loads(doctor("--image", "absent").stdout)["findings"]
    assert (stable["verdict"], undo["verdict"]) == ("not asked", "failure")
    assert undo["next"].endswith(" absent --version")
    assert api.get(MODEL_DEPLOYMENT, namespace, "churn") == before


def test_the_models_of_a_cluster_never_run_outside_a_container(doctor):
    done = doctor("--only", "models")
    assert (done.returncode, "--image" in done.stderr) == (2, True)


def test_a_namespace_without_deployments_does_not_pass(doctor):
    done = doctor("--image", "new")
    assert (done.returncode, "no deployment" in done.stdout) == (1, True)


def test_the_default_checks_report_that_no_model_was_tested(doctor):
    last = json.loads(doctor().stdout)["findings"][-1]
    assert (last["group"], last["verdict"]) == ("models", "not asked")
    assert "--image" in last["said"]
