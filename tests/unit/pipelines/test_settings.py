"""`cluster.yaml`: its valid settings, and how errors are reported."""

from datetime import timedelta

import pytest
import yaml
from sluice_components.errors import ProjectError
from sluice_components.project.config import Project
from sluice_components.project.engine import EngineSettings
from sluice_components.project.source import Source
from sluice_pipelines.manifest import compile_pipeline
from sluice_pipelines.settings import (
    STEPS,
    ClusterSettings,
    Notification,
    StepSettings,
    load_settings,
    parse_settings,
    read_manifest,
)
from sluice_pipelines.to_kubeflow import config_map_keys, secret_keys
from sluice_pipelines.train import ClusterTarget
from support.data.training_projects import tumour_project
from support.features.projects import PROJECT
from support.house import ROOT, snippets
from support.messages import assert_message, raises


def settings_in(folder, **values):
    path = folder / "cluster.yaml"
    path.write_text(yaml.safe_dump(values))
    return load_settings(path)


def test_an_empty_file_has_every_default(tmp_path) -> None:
    (tmp_path / "cluster.yaml").write_text("")
    assert load_settings(tmp_path / "cluster.yaml") == ClusterSettings()


def test_a_step_keeps_its_defaults_unless_it_is_named(tmp_path) -> None:
    found = settings_in(tmp_path, steps={"train": {"memory_limit": "16Gi", "timeout": "12h"}})
    assert found.step("train").memory_limit == "16Gi"
    assert found.step("train").timeout == timedelta(hours=12)
    assert found.step("register") == STEPS["register"]


def test_every_problem_is_reported_with_its_key(tmp_path) -> None:
    with pytest.raises(ProjectError) as error:
        settings_in(
            tmp_path,
            image="sluice-components:latest",
            nmespace="ml",
            steps={"train": {"memory": "much"}},
        )
    assert {one.path: one.code for one in error.value.problems} == {
        ("image",): "MutableImageTag",
        ("steps", "train", "memory"): "InvalidValue",
        ("nmespace",): "UnknownField",
    }
    lines = str(error.value).splitlines()
    assert len(lines) == 3
    assert_message(error.value, "cluster.yaml", "image", "steps.train.memory", "nmespace")


@pytest.mark.parametrize("image", ["sluice", "sluice:latest", "r:5000/sluice", "a b:1", ""])
def test_a_mutable_image_reference_is_rejected(image) -> None:
    with pytest.raises(ValueError, match="image"):
        ClusterSettings(image=image)


@pytest.mark.parametrize(
    "image", ["sluice:0.1.0", "r:5000/ml/sluice:1", f"r.example/sluice@sha256:{'0' * 64}"]
)
def test_an_image_with_a_tag_or_a_digest_is_accepted(image) -> None:
    assert ClusterSettings(image=image).image == image


def test_an_unknown_step_is_rejected(tmp_path) -> None:
    with raises(ProjectError, "InvalidClusterSettings", "'tran'", "fingerprint", "ingest") as error:
        settings_in(tmp_path, steps={"tran": {}})
    assert [one.code for one in error.value.problems] == ["UnknownStep"]


def test_only_a_search_can_be_parallelized(tmp_path) -> None:
    tune = settings_in(tmp_path, steps={"tune": {"parallel": 8}}).step("tune")
    assert (tune.parallel, tune.memory_limit, tune.timeout) == (8, "8Gi", timedelta(hours=12))
    with raises(ProjectError, "InvalidClusterSettings", "steps.train.parallel", "tune") as error:
        settings_in(tmp_path, steps={"train": {"parallel": 2}})
    assert [one.code for one in error.value.problems] == ["UnsupportedParallelism"]
    with raises(ProjectError, "InvalidClusterSettings", "steps.tune.parallel", 8) as error:
        settings_in(tmp_path, steps={"tune": {"parallel": 9}})
    assert [one.code for one in error.value.problems] == ["OutOfRange"]


def test_a_missing_or_invalid_yaml_file_is_named(tmp_path) -> None:
    (tmp_path / "cluster.yaml").write_text("steps: [")
    with raises(ProjectError, "InvalidYaml", "cluster.yaml", mask=["while parsing.*"]):
        load_settings(tmp_path / "cluster.yaml")
    with raises(ProjectError, "UnreadableFile", "absent.yaml"):
        load_settings(tmp_path / "absent.yaml")


def test_the_deployment_manifest_is_read_from_the_settings_folder(tmp_path) -> None:
    settings = settings_in(tmp_path, deploy={"manifest": "tumours.yaml", "wait": "1h"})
    body = {"kind": "ModelDeployment", "metadata": {"name": "tumours"}, "spec": {"gates": []}}
    (tmp_path / "tumours.yaml").write_text(yaml.safe_dump({"apiVersion": "x/v1", **body}))
    assert read_manifest(settings, tmp_path) == {
        "metadata": {"name": "tumours"},
        "spec": {"gates": []},
    }


@pytest.mark.parametrize("text", ["kind: Service", "[]", "kind: ModelDeployment\nmetadata: {}"])
def test_a_manifest_of_another_kind_is_rejected(tmp_path, text) -> None:
    settings = settings_in(tmp_path, deploy={"manifest": "tumours.yaml"})
    (tmp_path / "tumours.yaml").write_text(text)
    with raises(ProjectError, "InvalidManifest", "tumours.yaml", "ModelDeployment"):
        read_manifest(settings, tmp_path)


def test_compute_steps_get_no_secret_and_no_address() -> None:
    for step in ("validate", "split", "train", "package", "deploy"):
        assert secret_keys(step) == ()
        assert config_map_keys(step) == ()


def test_only_steps_that_read_sources_get_their_variables(tmp_path) -> None:
    source = Source(path="postgresql://reader:$SHOP_PASSWORD@db.example/shop", query="tumours")
    project = tumour_project(tmp_path).model_copy(update={"source": source})
    _, cluster = yaml.load_all(compile_pipeline(project), yaml.CSafeLoader)
    steps = cluster["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    shown = {name for name, step in steps.items() if "SHOP_PASSWORD" in str(step)}
    assert shown == {"exec-fingerprint", "exec-ingest"}


def test_views_are_filled_before_the_model_is_deployed() -> None:
    settings = ClusterSettings(feature_store_secret="store")
    target = ClusterTarget(settings=settings, manifest={"metadata": {"name": "fraud"}, "spec": {}})
    text = compile_pipeline(Project.model_validate(yaml.safe_load(PROJECT)), target)
    pipeline, cluster = yaml.load_all(text, yaml.CSafeLoader)
    tasks = pipeline["components"]["comp-exit-handler-1"]["dag"]["tasks"]
    assert tasks["deploy"]["dependentTasks"] == ["fill"]
    steps = cluster["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    assert [name for name, one in steps.items() if "SLUICE_FEATURE_STORE" in str(one)] == [
        "exec-fill"
    ]
    assert "store" in [one["secretName"] for one in steps["exec-fill"]["secretAsEnv"]]
    assert all(one in str(steps["exec-fill"]) for one in ("SLUICE_LEDGER_URL", "training-token"))


@pytest.mark.slow
def test_evaluation_gets_the_variables_of_views_for_the_champion() -> None:
    document = yaml.safe_load(PROJECT) | {"champion": {"metric": "roc_auc"}}
    document["views"][0]["source"] = {"path": "postgresql://a:$SHOP_PASSWORD@db/b", "query": "c"}
    _, cluster = yaml.safe_load_all(compile_pipeline(Project.model_validate(document)))
    steps = cluster["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    shown = {name for name, step in steps.items() if "SHOP_PASSWORD" in str(step)}
    assert shown == {"exec-fingerprint", "exec-ingest", "exec-evaluate"}


@pytest.mark.slow
def test_only_the_data_steps_get_the_token_of_spark(tmp_path) -> None:
    engine = EngineSettings.model_validate({"spark": "sc://spark/;token=$SPARK_TOKEN"})
    project = tumour_project(tmp_path).model_copy(update={"engine": engine})
    _, cluster = yaml.safe_load_all(compile_pipeline(project))
    steps = cluster["platforms"]["kubernetes"]["deploymentSpec"]["executors"]
    shown = {name for name, step in steps.items() if "SPARK_TOKEN" in str(step)}
    assert shown == {"exec-fingerprint", "exec-ingest", "exec-validate", "exec-split"}


def test_the_page_lists_every_key_and_its_example_is_accepted() -> None:
    page = ROOT / "docs" / "guides" / "pipelines.md"
    example = next(one for one in snippets("yaml") if one.page == page)
    assert parse_settings(yaml.safe_load(example.text), "example").step("train").memory == "4Gi"
    text = page.read_text()
    for model in (ClusterSettings, StepSettings, Notification):
        for name in model.model_fields:
            assert f"`{name}`" in text, name


@pytest.mark.parametrize(
    ("key", "names"),
    [
        ("base", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]),
        ("tracking_uri", ["MLFLOW_TRACKING_USERNAME", "MLFLOW_TRACKING_PASSWORD"]),
        ("artifacts", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]),
    ],
)
def test_credentials_are_removed_from_an_address_and_their_location_is_named(
    key, names, tmp_path
) -> None:
    path, notes = tmp_path / "cluster.yaml", []
    path.write_text(yaml.safe_dump({key: "https://ann:sesame@store.example/x", "secret": "keys"}))
    settings = load_settings(path, notes.append)
    assert getattr(settings, key) == "https://store.example/x"
    (note,) = notes
    assert_message(note, "cluster.yaml", key, *names, "keys")
    assert "sesame" not in note


def test_credentials_in_the_manifest_to_deploy_are_reported_with_their_location(tmp_path) -> None:
    manifest = {
        "kind": "ModelDeployment",
        "metadata": {"name": "loyal"},
        "spec": {"labels": [{"from": "postgresql://ann:secret@ledger/labels"}]},
    }
    (tmp_path / "loyal.yaml").write_text(yaml.safe_dump(manifest))
    settings = ClusterSettings(deploy={"manifest": "loyal.yaml"})
    with raises(ProjectError, "InlineCredentials", "spec.labels[0].from") as error:
        read_manifest(settings, tmp_path)
    assert "secret" not in str(error.value)


def test_refit_uses_the_settings_of_train_unless_it_has_its_own():
    steps = {"train": {"memory_limit": "32Gi"}}
    assert ClusterSettings(steps=steps).step("refit").memory_limit == "32Gi"
    steps["refit"] = {"memory_limit": "48Gi"}
    assert ClusterSettings(steps=steps).step("refit").memory_limit == "48Gi"
    assert ClusterSettings().step("refit") == STEPS["refit"]


@pytest.mark.parametrize("tracking_uri", ["", "http://mlflow:5000"])
def test_steps_get_a_separate_registry_unless_the_settings_name_a_server(tmp_path, tracking_uri):
    settings = ClusterSettings(tracking_uri=tracking_uri)
    compiled = compile_pipeline(tumour_project(tmp_path), ClusterTarget(settings=settings))
    assert ("MLFLOW_REGISTRY_URI" in compiled) == (not tracking_uri)
