import json
from dataclasses import replace
from pathlib import Path

from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_operator.backend.local.runtime import (
    ModelServerPorts,
    ModelServerSpec,
    ServingRuntime,
    build_model_settings,
)
from support.messages import raises
from support.models.packages import loan_package

PLACEMENT = ModelServerSpec(
    deployment="churn",
    revision=Revision(name="churn-a", uri="/m", digest="sha256:00"),
    model=Path("/m"),
    ports=ModelServerPorts(http=1, metrics=3),
    ledger="sqlite:////l.db",
    spool=Path("/spool"),
)


def test_the_server_is_configured_as_documented(tmp_path):
    command = ServingRuntime(python=Path("/venv/bin/python")).prepare(tmp_path / "s", PLACEMENT)
    launcher = ("/venv/bin/python", "-P", "-m", "sluice_serving.launcher")
    server = (*launcher, "start", str(tmp_path / "s"))
    variables = ("OMP_NUM_THREADS=1", "SLUICE_GATEWAY_ONLY=1", f"TMPDIR={tmp_path}/s/tmp")
    assert command == ("/usr/bin/env", *variables, *server)
    assert (tmp_path / "s" / "tmp").is_dir()
    settings = json.loads((tmp_path / "s" / "settings.json").read_text())
    assert (settings["host"], settings["http_port"], settings["metrics_port"]) == (
        "127.0.0.1",
        1,
        3,
    )
    model = json.loads((tmp_path / "s" / "model-settings.json").read_text())
    assert model["name"] == "churn"
    assert model["parameters"] == {
        "uri": "/m",
        "extra": {
            "deployment": "churn",
            "revision": "churn-a",
            "digest": "sha256:00",
            "ledger": "sqlite:////l.db",
            "spool": "/spool",
            "refusal": "stay",
        },
    }


def test_without_a_specified_digest_the_manifest_digest_is_required(tmp_path):
    digest = loan_package(tmp_path)
    any_digest = replace(PLACEMENT, revision=Revision(name="churn-a", uri="/m"), model=tmp_path)
    assert build_model_settings(any_digest)["parameters"]["extra"]["digest"] == digest


def test_a_folder_that_is_not_a_package_is_rejected_with_the_revision(tmp_path):
    any_digest = replace(PLACEMENT, revision=Revision(name="churn-a", uri="/m"), model=tmp_path)
    with raises(ModelNotFoundError, "NotAPackage", "churn-a", "manifest.json"):
        build_model_settings(any_digest)
