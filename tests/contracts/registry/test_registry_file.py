"""Direct access to a registry's file agrees with MLflow's client."""

import pytest
from sluice_components.registry import DIGEST_TAG, connect, version_by_number
from sluice_components.registry_address import sqlite_uri
from sluice_components.registry_file import RegistryFile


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


def test_other_cases_are_left_to_mlflow(both, tmp_path):
    file, _ = both
    assert file.find_version("churn", "4") is None
    assert not file.set_alias("churn", "champion", "3")
    assert not file.set_tag("churn", "3", "outcome", "x")
    assert RegistryFile(sqlite_uri(tmp_path / "mlflow.db")).list_aliases() is None
    assert list(tmp_path.iterdir()) == []
