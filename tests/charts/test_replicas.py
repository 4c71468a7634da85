"""The example of docs/operations/replicas.md; tests/e2e/production drains it on the node."""

import subprocess
import sys
from dataclasses import replace

import psycopg
import pytest
import yaml
from sluice_kube.resources import DEPLOYMENT_LABEL
from support.charts.helm import ChartValues, HelmError, named, rendered
from support.house import ROOT
from support.ledger.postgres_server import postgres

EXAMPLE = ROOT / "examples" / "production" / "replicas"
FILES = (EXAMPLE / "values.yaml", EXAMPLE / "cloudnative-pg.values.yaml")
VALUES = ChartValues(chart="sluice", files=("values-kind.yaml", *map(str, FILES)))


def pod_of(name):
    return named(rendered(VALUES), "Deployment", f"sluice-{name}")["spec"]["template"]


def find_spread(pod):
    (rules,) = pod["affinity"]["podAntiAffinity"].items()
    kind, (rule,) = rules
    assert kind == "preferredDuringSchedulingIgnoredDuringExecution"
    return rule["podAffinityTerm"]


def test_model_servers_avoid_each_other_and_scale_without_a_restart():
    pod = named(rendered(VALUES), "Server", "sluice")["spec"]["podSpec"]
    (selector,) = find_spread(pod)["labelSelector"]["matchExpressions"]
    assert selector == {"key": "seldon-server-name", "operator": "Exists"}
    single = ChartValues(chart="sluice", files=("values-kind.yaml",))
    assert named(rendered(single), "Server", "sluice")["spec"]["podSpec"] == pod


def test_stateless_pods_leave_an_unreachable_node_early():
    for name in ("operator", "monitor", "ledger", "mlflow", "gateway"):
        (rule,) = pod_of(name)["spec"]["tolerations"]
        assert (rule["key"], rule["tolerationSeconds"]) == ("node.kubernetes.io/unreachable", 30)


def test_the_operator_reads_the_routes_of_every_envoy():
    service = named(rendered(VALUES), "Service", "seldon-envoys")["spec"]
    assert service["clusterIP"] == "None"
    assert f"http://seldon-envoys:{service['ports'][0]['port']}" in str(pod_of("operator"))


@pytest.mark.parametrize(
    ("value", "url"),
    [('release="2.10.2"', "seldon-envoys:9903"), ("envoyReplicas=1", "seldon-mesh:9003")],
)
def test_an_envoy_url_that_does_not_match_the_runtime_is_rejected(value, url):
    with pytest.raises(HelmError, match=url):
        rendered(replace(VALUES, sets=(f"seldon.runtime.{value}",)))


def test_a_drain_leaves_one_of_each_and_replicas_avoid_each_other():
    for name in ("operator", "ledger", "mlflow"):
        budget = named(rendered(VALUES), "PodDisruptionBudget", f"sluice-{name}")["spec"]
        spread = find_spread(pod_of(name)["spec"])
        for selector in (budget["selector"], spread["labelSelector"]):
            assert selector["matchLabels"].items() <= pod_of(name)["metadata"]["labels"].items()
        assert budget["maxUnavailable"] == 1


def test_the_values_match_the_names_that_cloudnative_pg_generates():
    for cluster in yaml.safe_load_all((EXAMPLE / "cloudnative-pg.yaml").read_text()):
        name, made = cluster["metadata"]["name"], cluster["spec"]["bootstrap"]["initdb"]
        pod = str(pod_of(made["database"]))
        assert f"//{made['owner']}@{name}-rw:5432/{made['database']}?" in pod
        assert str({"name": f"{name}-app", "key": "password"}) in pod


def test_backup_clients_match_the_version_of_the_clusters():
    clients = yaml.safe_load((ROOT / "helm" / "sluice" / "values.yaml").read_text())["backup"]
    for cluster in yaml.safe_load_all((EXAMPLE / "cloudnative-pg.yaml").read_text()):
        major = cluster["spec"]["imageName"].rpartition(":")[2]
        assert clients["postgresqlImage"]["tag"].startswith(f"{major}.")


def test_two_mlflows_that_start_concurrently_create_the_tables_once(tmp_path):
    (before,) = pod_of("mlflow")["spec"]["initContainers"]
    with postgres() as server:
        url = server.database()
        command = [sys.executable, *before["command"][1:], url, before["args"][1]]
        both = [subprocess.Popen(command, cwd=tmp_path) for _ in range(2)]
        assert [one.wait() for one in both] == [0, 0]
        with psycopg.connect(url.replace("+psycopg", "")) as database:
            found = database.execute("SELECT artifact_location FROM experiments").fetchall()
    assert found == [("s3://mlflow/artifacts/0",)]


def test_a_budget_selects_only_the_dedicated_servers_of_seldon():
    budget = named(rendered(VALUES), "PodDisruptionBudget", "sluice-seldon-dedicated")["spec"]
    keys = [one["key"] for one in budget["selector"]["matchExpressions"]]
    assert (keys, budget["maxUnavailable"]) == (["seldon-server-name", DEPLOYMENT_LABEL], 1)
