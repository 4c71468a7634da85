from dataclasses import replace

import pytest
from sluice_console.links import Links

LINKS = Links(mlflow="https://mlflow.example/", kubeflow="https://pipelines.example")


def test_links_lead_to_the_pages_of_mlflow():
    version = LINKS.to_model_version("models:/churn risk/7")
    assert version == "https://mlflow.example/#/models/churn%20risk/versions/7"
    assert LINKS.to_mlflow_run("0a1b") == "https://mlflow.example/#/runs/0a1b"
    assert LINKS.to_mlflow_run("../c") == "https://mlflow.example/#/runs/..%2Fc"


def test_a_namespace_with_its_own_registry_gets_no_links_to_that_of_the_console():
    links = replace(LINKS, namespaces=frozenset({"shop"}))
    assert links.select("shop").to_model_version("models:/churn/7")
    assert links.select("bank") == Links()
    assert LINKS.select("bank") == LINKS


@pytest.mark.parametrize("uri", ["s3://models/churn", "models:/churn@champion", ""])
def test_a_model_without_a_version_number_has_no_link(uri):
    assert LINKS.to_model_version(uri) == ""


def test_there_is_no_link_without_a_base_url_or_a_run():
    assert Links().to_model_version("models:/churn/7") == ""
    assert LINKS.to_mlflow_run("") == ""
