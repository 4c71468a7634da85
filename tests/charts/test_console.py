"""The console's objects. tests/browser/test_cluster.py runs them."""

import json

import pytest
from sluice_console.settings import read_settings
from support.charts.helm import ChartValues, HelmError, named, rendered
from support.console.cluster import ADDRESS, VALUES, read_variables, render_console
from support.gateway.front_site import (
    MEMBER,
    build_values,
    running_controller,
    running_proxy,
    serving_echo,
)

TEAM = ("gateway-api.yaml", "team.yaml", "../teams/services.yaml", "../teams/shared-operator.yaml")


def select_console(objects):
    return [one for one in objects if "console" in one["metadata"]["name"]]


def test_there_is_no_console_without_a_host():
    assert select_console(rendered(ChartValues(chart="sluice"))) == []


def test_the_api_server_accepts_the_objects(control_plane, namespace):
    objects = select_console(rendered(build_values(*VALUES, "console.replicas=2"), namespace))
    text = "\n".join(map(json.dumps, objects))
    done = control_plane.kubectl("create", "--dry-run=server", "-f", "-", stdin=text)
    assert done.returncode == 0, done.stderr
    assert "PodDisruptionBudget" in {one["kind"] for one in objects}


def test_only_the_front_can_connect_and_the_account_can_only_list_namespaces():
    objects = render_console()
    console, front = (named(objects, "Service", f"sluice-{n}") for n in ("console", "front"))
    policy = named(objects, "NetworkPolicy", "sluice-front-console")["spec"]
    assert policy["podSelector"]["matchLabels"] == console["spec"]["selector"]
    (rule,) = policy["ingress"]
    assert rule["from"] == [{"podSelector": {"matchLabels": front["spec"]["selector"]}}]
    assert named(objects, "ClusterRole", "sluice-sluice-console")["rules"] == [
        {"apiGroups": [""], "resources": ["namespaces"], "verbs": ["list"]}
    ]


def test_the_variables_lead_to_the_services_and_secrets_of_the_release():
    objects = render_console()
    variables = read_variables(objects)
    settings = read_settings(variables)
    assert settings.ledger == "http://sluice-ledger.sluice:8080"
    assert (settings.namespaces, settings.mlflow_link) == ((), "https://mlflow.example.com")
    assert variables["MLFLOW_TRACKING_URI"] == "http://sluice-mlflow:5000"
    key = variables["AWS_SECRET_ACCESS_KEY"]
    assert key["key"] in named(objects, "Secret", key["name"])["data"]
    pod = named(objects, "Deployment", "sluice-console")["spec"]["template"]["spec"]
    (token,) = (one["secret"] for one in pod["volumes"] if "secret" in one)
    assert token["items"][0]["key"] in named(objects, "Secret", token["secretName"])["data"]
    assert "envFrom" not in pod["containers"][0]


def test_a_teams_console_shows_one_namespace_and_has_no_token_or_role():
    values = (
        'operator.secretUrls={"existingSecret":"urls","mlflowKey":"mlflow"}',
        'seldon.featureStore={"existingSecret":"store"}',
        'console.storeCredentials.name="read-only"',
    )
    objects = select_console(rendered(build_values(*VALUES, *values, files=TEAM), "shop"))
    variables = read_variables(objects)
    assert variables["SLUICE_CONSOLE_NAMESPACES"] == "shop"
    assert variables["SLUICE_CONSOLE_BACKEND_NAMESPACES"] == "shop"
    assert variables["MLFLOW_TRACKING_URI"] == {"name": "urls", "key": "mlflow"}
    assert variables["SLUICE_CONSOLE_FEATURE_STORE"] == {"name": "store", "key": "url"}
    assert variables["AWS_ACCESS_KEY_ID"]["name"] == "read-only"
    assert not any("Role" in one["kind"] for one in objects)
    assert "serviceAccountToken" not in json.dumps(objects)


def test_impersonation_requires_a_list_of_users():
    with pytest.raises(HelmError, match=r"console\.impersonation\.users"):
        render_console("console.impersonation.enabled=true")


def test_without_listed_groups_no_group_can_be_impersonated():
    value = 'console={"namespaces":["shop"],"impersonation":{"enabled":true,"users":["*"]}}'
    assert named(render_console(value), "ClusterRole", "sluice-sluice-console")["rules"] == [
        {"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"]}
    ]


def test_the_console_receives_the_id_token_but_not_the_refresh_token(tmp_path):
    hosts = ("console", "mlflow", "pipelines", "ledger", "predictions")
    with (
        serving_echo() as port,
        running_proxy(tmp_path, dict.fromkeys(hosts, port), *VALUES) as site,
        running_controller(site),
        site.open_client(accept="text/html") as browser,
    ):
        site.provider.claims = dict(MEMBER)
        headers = browser.get(ADDRESS).json()["headers"]
    assert headers["x-sluice-id-token"].startswith("eyJ")
    assert "authorization" not in headers
    assert "RefreshToken" not in headers.get("cookie", "")
