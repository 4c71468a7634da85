"""Deployments in two namespaces whose names collide in a shared ledger or registry."""

from itertools import count

import pytest
from sluice_core.errors import SpecError
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.controller.namesakes import Namesakes
from sluice_operator.controller.settings import settings_of
from sluice_operator.kube.cache import ObjectCache
from support.messages import assert_message, raises

SHARED = {"SLUICE_LEDGER": "http://ledger:8080", "SLUICE_MLFLOW_URL": "http://mlflow:5000"}
STRICT = SHARED | {"SLUICE_REQUIRE_UNIQUE_NAMES": "true"}
APART = {
    "SLUICE_NAMESPACES": "shop,bank",
    "SLUICE_LEDGER": "http://ledger.{namespace}:8080",
    "SLUICE_MLFLOW_URL": "http://mlflow.{namespace}:5000",
}


class Cluster:
    def __init__(self, environment):
        self.store, self.notified, self.versions = ObjectCache(), [], count(1)
        sharing = settings_of(environment).sharing
        self.namesakes = Namesakes(self.store, sharing, self.notified.append)

    def put(self, namespace, name="churn", phase="Pending", created="10:00", **model):
        metadata = {"namespace": namespace, "name": name, "creationTimestamp": created}
        body = {
            "metadata": metadata | {"resourceVersion": str(next(self.versions))},
            "spec": {"model": {"uri": "s3://models/one"} | model},
            "status": {"phase": phase},
        }
        self.store.put(MODEL_DEPLOYMENT, body)
        return body

    def reasons(self, namespace, name="churn"):
        return [one.reason for one in self.namesakes.build_conditions((namespace, name))]


def test_by_default_both_start_and_both_report_the_shared_name():
    cluster = Cluster(SHARED)
    cluster.put("shop", phase="Healthy")
    cluster.put("bank")
    assert cluster.reasons("bank") == ["NameShared"]
    cluster.put("bank", phase="Initializing")
    (told,) = cluster.namesakes.build_conditions(("shop", "churn"))
    assert_message(told.message, "ModelDeployment bank/churn", "ledger")


def test_the_older_of_two_new_deployments_starts():
    cluster = Cluster(STRICT)
    cluster.put("bank", created="10:01")
    cluster.put("shop", created="10:00")
    assert (cluster.reasons("shop"), cluster.reasons("bank")) == ([], ["NameTaken"])


def test_two_serving_deployments_are_not_stopped():
    cluster = Cluster(STRICT)
    cluster.put("shop", phase="Healthy")
    cluster.put("bank", phase="Progressing")
    assert cluster.reasons("shop") == cluster.reasons("bank") == ["NameShared"]


def test_the_waiting_deployment_is_notified_when_the_name_is_free():
    cluster = Cluster(STRICT)
    first = cluster.put("shop", phase="Healthy")
    cluster.put("bank")
    cluster.notified.clear()
    cluster.put("shop", phase="Baking")
    assert cluster.notified == []
    cluster.store.remove(MODEL_DEPLOYMENT, first | cluster.put("shop", phase="Terminating"))
    assert (cluster.notified, cluster.reasons("bank")) == ([("bank", "churn")], [])


def test_a_champion_alias_conflicts_regardless_of_deployment_names():
    cluster = Cluster(STRICT)
    cluster.put("shop", "north", phase="Healthy", uri="models:/churn/1")
    cluster.put("shop", "south", uri="models:/churn/2")
    cluster.put("bank", "east", uri="models:/churn@challenger")
    cluster.put("bank", "west", uri="models:/churn/1", setChampion=False)
    assert cluster.reasons("shop", "south") == cluster.reasons("bank", "west") == []
    (told,) = cluster.namesakes.build_conditions(("bank", "east"))
    assert_message(told.message, "shop/north", "champion", "churn")


def test_teams_with_separate_services_may_use_the_same_names():
    cluster = Cluster(STRICT | APART)
    cluster.put("shop", phase="Healthy", uri="models:/churn/1")
    cluster.put("bank", uri="models:/churn/1")
    assert cluster.reasons("bank") == []


@pytest.mark.parametrize(
    ("changed", "code", "name"),
    [
        ({"SLUICE_NAMESPACES": ""}, "MissingNamespaces", "SLUICE_NAMESPACES"),
        ({"SLUICE_LEDGER_TOKEN_FILE": "/token"}, "SharedLogin", "SLUICE_LEDGER "),
        (
            {"SLUICE_MLFLOW_URL": "http://a:secret@mlflow.{namespace}"},
            "SharedLogin",
            "SLUICE_MLFLOW_URL",
        ),
        (
            {"SLUICE_PROMETHEUS_URL": "http://p.{namespace}", "SLUICE_PROMETHEUS_TOKEN_FILE": "/t"},
            "SharedLogin",
            "SLUICE_PROMETHEUS_URL",
        ),
        (
            SHARED | {"SLUICE_LEDGER_TOKEN_SECRET": "tokens"},
            "UnusedTokenSecret",
            "SLUICE_LEDGER_TOKEN_FILE",
        ),
    ],
)
def test_settings_that_would_mix_teams_are_rejected(changed, code, name):
    with raises(SpecError, code, name) as error:
        settings_of(APART | changed)
    assert "secret@" not in str(error.value)
