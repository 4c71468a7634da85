"""Direct access to a registry's file agrees with MLflow's client."""

import pytest
from sluice.services.erasure.free_text import _list_registry_texts
from sluice.services.impact.models import _search_versions
from sluice_components.registry import connect, version_by_number
from sluice_components.registry_address import sqlite_uri
from sluice_components.registry_file import RegistryFile

DIGEST_TAG = "sluice.digest"


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    """Version 3 is deleted, and version 4 is not local."""
    folder = tmp_path_factory.mktemp("registry") / "a #1 é"
    client = connect(uri := sqlite_uri(folder / "mlflow.db"))
    client.create_registered_model("churn")
    for source in (folder.as_uri(), str(folder.parent), str(folder.parent), "s3://models/churn"):
        client.create_model_version("churn", source, tags={DIGEST_TAG: "sha256:00"})
    client.delete_model_version("churn", "3")
    return RegistryFile(uri), client


@pytest.mark.parametrize("number", ["1", "2", "02", "3", "9"])
def test_versions_are_read_alike(both, number):
    file, client = both
    assert file.find_version("churn", number) == version_by_number(client, "churn", number)


def test_each_sees_the_writes_of_the_other(both):
    file, client = both
    client.set_registered_model_alias("churn", "champion", "1")
    assert file.find_alias("churn", "champion") == "1"
    assert file.set_alias("churn", "champion", "2")
    assert file.set_tag("churn", "2", "outcome", "first")
    assert file.set_tag("churn", "2", "outcome", "it's é")
    found = client.get_model_version_by_alias("churn", "champion")
    assert (str(found.version), found.tags["outcome"]) == ("2", "it's é")
    assert file.read_tags("churn", "2") == found.tags
    assert file.list_aliases() == {("churn", "champion"): "2"}


def test_versions_are_listed_alike(tmp_path):
    client = connect(uri := sqlite_uri(tmp_path / "mlflow.db"))
    for name, count in (("b", 11), ("a", 2)):
        client.create_registered_model(name)
        for number in range(count):
            client.create_model_version(name, str(tmp_path), tags={DIGEST_TAG: f"sha256:{number}"})
    client.create_model_version("a", str(tmp_path), tags={"other": "tag"})
    client.delete_model_version("b", "3")
    assert RegistryFile(uri).list_versions() == _search_versions(uri, 5)[0]


def test_an_erasure_searches_the_same_texts(both):
    file, client = both
    assert file.lacks_experiment("churn")
    experiment = client.create_experiment("churn")
    run = client.create_run(experiment, tags={"sluice.retraining.reason": "for u1", "other": "tag"})
    client.delete_run(run.info.run_id)
    client.update_model_version("churn", "4", "about u1")
    assert not file.lacks_experiment("churn")
    assert set(file.list_texts("sluice.retraining.reason")) == set(_list_registry_texts(client))


def test_runs_on_a_separate_tracking_server_are_left_to_mlflow(tmp_path, monkeypatch):
    connect(uri := sqlite_uri(tmp_path / "mlflow.db"))
    monkeypatch.setenv("MLFLOW_REGISTRY_URI", uri)
    monkeypatch.setenv("MLFLOW_TRACKING_URI", sqlite_uri(tmp_path / "runs.db"))
    assert not RegistryFile(uri).lacks_experiment("churn")
    assert RegistryFile(uri).list_texts("sluice.retraining.reason") is None


def test_other_cases_are_left_to_mlflow(both, tmp_path):
    file, _ = both
    assert file.find_version("churn", "4") is None
    assert file.list_versions() is None
    assert not file.set_alias("churn", "champion", "3")
    assert not file.set_tag("churn", "3", "outcome", "x")
    assert RegistryFile(sqlite_uri(tmp_path / "mlflow.db")).list_aliases() is None
    assert list(tmp_path.iterdir()) == []
