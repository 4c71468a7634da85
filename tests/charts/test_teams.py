"""The examples of docs/operations/teams.md on a real API server, with a ledger for each team."""

import json
import socket
import time
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice_core.api.v1alpha1 import Comparison, Metric, Spec
from sluice_core.controller.settings import read_settings
from sluice_core.types import GateQuery
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_ledger.errors import LedgerError
from sluice_ledger.http_client import HttpLedger
from sluice_ledger.records import Label, Prediction
from sluice_ledger.server.config_map import ConfigMapCopy
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_monitor.server.settings import Settings as MonitorSettings
from sluice_operator.controller.factory import dependencies_factory
from sluice_operator.controller.pending_actions import PendingActions
from sluice_operator.controller.settings import settings_of
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import missing_permissions
from support.charts.helm import CHARTS, ChartValues, HelmError, alone, named, rendered, run
from support.charts.team_cluster import (
    PAGE,
    TEAMS,
    ask_api_server,
    ask_ledgers,
    find_crossings,
    format_table,
    install_teams,
    kubectl,
    read_secret,
    team_ledgers,
)
from support.kube.control_plane import ControlPlane
from support.kube.shared_plane import borrow_control_plane
from support.ledger.audit import SECRET, build_event


@pytest.fixture(scope="module")
def plane() -> Iterator[ControlPlane]:
    """The platform's release owns the CRDs."""
    with borrow_control_plane(bare=True) as plane:
        install_teams(plane)
        yield plane


@pytest.fixture(scope="module")
def ledgers(plane: ControlPlane) -> Iterator[dict[str, str]]:
    with team_ledgers(plane) as urls:
        yield urls


@pytest.fixture(scope="module")
def requests(plane: ControlPlane) -> dict[str, dict[str, str]]:
    return ask_api_server(plane)


def read_environments(plane: ControlPlane, namespace: str) -> dict[str, dict[str, str]]:
    """Return the environment of each Deployment."""
    with plane.client() as client:
        found = client.get(f"/apis/apps/v1/namespaces/{namespace}/deployments").json()["items"]
    return {
        one["metadata"]["name"]: {
            variable["name"]: variable.get("value", "")
            for variable in one["spec"]["template"]["spec"]["containers"][0].get("env", ())
        }
        for one in found
    }


def operator_client(plane: ControlPlane, namespace: str) -> KubernetesClient:
    account = plane.kubeconfig_for_service_account(namespace, "sluice-operator")
    return KubernetesClient(login(account))


def test_the_documented_permission_table_matches_the_api_server(requests):
    assert f"\n\n{format_table('request', requests)}\n\n" in PAGE.read_text()


def test_no_account_or_token_of_a_team_has_access_to_the_other(plane, requests, ledgers):
    tokens = ask_ledgers(plane, ledgers)
    assert find_crossings(requests, tokens) == []
    assert f"each of the {len(tokens)} ledger tokens" in PAGE.read_text()
    assert tokens["bank: `monitor-token`"]["bank's ledger"] == "read, monitor"
    assert tokens["shop: `training-token`"]["shop's ledger"] == "review"


def test_each_team_is_watched_by_one_operator_and_one_monitor(plane):
    watched = {}
    for namespace in ("sluice", *TEAMS):
        found = read_environments(plane, namespace)
        if given := found.get("sluice-operator"):
            places = watched[namespace, "operator"] = settings_of(given).namespaces
            assert missing_permissions(operator_client(plane, namespace), places, namespace) == ()
        if given := found.get("sluice-monitor"):
            watched[namespace, "monitor"] = read_settings(MonitorSettings, given).namespaces
    assert watched == {
        ("sluice", "operator"): ("shop",),
        ("shop", "monitor"): ("shop",),
        ("bank", "operator"): ("bank",),
        ("bank", "monitor"): ("bank",),
    }


def test_one_operator_counts_each_teams_churn_in_that_teams_ledger(plane, ledgers, monkeypatch):
    play_cluster_dns(monkeypatch, {f"sluice-ledger.{team}": ledgers[team] for team in TEAMS})
    given = read_environments(plane, "sluice")["sluice-operator"]
    settings = settings_of(given | {"SLUICE_NAMESPACES": ",".join(TEAMS)})
    cluster = KubernetesClient(login(plane.kubeconfig))
    clients = dependencies_factory(settings)(cluster, ObjectCache(), PendingActions()).clients

    def count(team: str, cursor: str = ""):
        body = cluster.get(MODEL_DEPLOYMENT, team, "churn")
        query = GateQuery(
            gate="accuracy",
            metric=Metric.ACCURACY,
            comparison=Comparison.RELATIVE,
            stable="churn-1",
            candidate="churn-2",
            cursor=cursor,
        )
        evidence = clients(body, Spec.model_validate(body["spec"])).evidence
        return evidence.windows("churn", (query,))[0]

    cursors = {team: count(team).cursor for team in TEAMS}
    record(plane, ledgers, "shop", rows=3, label="1")
    record(plane, ledgers, "bank", rows=5, label="0")
    arms = {team: count(team, cursors[team]).candidate for team in TEAMS}
    assert {team: (one.total, one.bad) for team, one in arms.items()} == {
        "shop": (3, 0),
        "bank": (5, 5),
    }


def play_cluster_dns(monkeypatch: pytest.MonkeyPatch, urls: dict[str, str]) -> None:
    """Resolve Service names to loopback servers, bypassing any proxy."""
    resolve, ports = socket.getaddrinfo, {name: urlsplit(url).port for name, url in urls.items()}
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(
        socket,
        "getaddrinfo",
        lambda host, port, *more, **named: resolve(
            "127.0.0.1", ports.get(host, port), *more, **named
        ),
    )


def record(plane: ControlPlane, urls: dict[str, str], team: str, rows: int, label: str) -> None:
    """Both teams use the same request ids, too."""
    tokens, now = read_secret(plane, team, "sluice-ledger"), time.time()
    answer = {"deployment": "churn", "revision": "churn-2", "prediction": "1", "confidence": None}
    with HttpLedger(urls[team], lambda: tokens["serving-token"]) as serving:
        serving.append_predictions(
            Prediction(request_id="one", row=row, mirrored=False, at=now, **answer)
            for row in range(rows)
        )
    with HttpLedger(urls[team], lambda: tokens["label-token"]) as business:
        business.append_labels(
            Label(request_id="one", row=row, label=label, at=now) for row in range(rows)
        )


def test_a_ledger_keeps_checkpoints_in_its_own_config_map_only(plane, tmp_path):
    token = plane.kubectl("create", "token", "sluice-ledger", "--namespace=shop").stdout
    (tmp_path / "token").write_text(token)
    (tmp_path / "ca.crt").write_text((plane.folder / "ca.crt").read_text())
    server = urlsplit(plane.url)
    address = {"KUBERNETES_SERVICE_HOST": server.hostname, "KUBERNETES_SERVICE_PORT": server.port}
    made = []
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        copy = ConfigMapCopy("sluice-ledger-checkpoints", lambda: ledger, address, tmp_path)
        (tmp_path / "namespace").write_text("shop")
        for number in (0, 1, 1):
            ledger.append_audit([build_event(number)])
            made.append(ledger.sign_checkpoint([SECRET]))
            copy.keep(made[-1])
        (tmp_path / "namespace").write_text("bank")
        with pytest.raises(LedgerError, match="forbidden"):
            copy.keep(made[-1])
    kept = choose_installation(
        Target(kubeconfig=plane.kubeconfig, namespace="shop")
    ).load_checkpoints()
    assert kept == {"ConfigMap sluice-ledger-checkpoints": made[:2]}


def test_a_pod_without_resources_gets_defaults_and_one_over_quota_is_rejected(plane):
    def create(resources):
        container = {"name": "step", "image": "sluice-components:0.1.0", "resources": resources}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "step"}}
        body = json.dumps(pod | {"spec": {"containers": [container]}})
        options = ("--namespace=bank", "--dry-run=server", "--output=json", "--filename=-")
        return plane.kubectl("create", *options, stdin=body)

    (container,) = json.loads(create({}).stdout)["spec"]["containers"]
    assert container["resources"]["requests"] == {"cpu": "100m", "memory": "128Mi"}
    assert "exceeded quota: team" in create({"limits": {"cpu": "9"}}).stderr


def test_the_namespace_outlives_the_release_of_its_team(plane):
    options = ("--namespace", "sluice", "--kubeconfig", str(plane.kubeconfig))
    run("install", "gone", str(CHARTS / "team"), *options, home=plane.folder)
    run("uninstall", "gone", *options, home=plane.folder)
    assert kubectl(plane, "get", "namespace/gone", "-o", "jsonpath={.status.phase}") == "Active"


def test_only_the_named_people_get_a_role_for_approvals():
    sets = ('members.groups=["shop"]', 'governance.validators.groups=["model-risk"]')
    objects = rendered(ChartValues(chart="team", sets=sets), "sluice", "shop")
    (subject,) = named(objects, "RoleBinding", "sluice-validator")["subjects"]
    assert (subject["kind"], subject["name"]) == ("Group", "model-risk")
    assert not {"sluice-owner", "sluice-emergency"} & {one["metadata"]["name"] for one in objects}


def test_members_and_reviewers_may_label_but_viewers_may_not():
    sets = [f'{role}.groups=["{role}"]' for role in ("members", "reviewers", "viewers")]
    objects = rendered(ChartValues(chart="team", sets=tuple(sets)), "sluice", "shop")
    subjects = named(objects, "RoleBinding", "sluice-reviewer")["subjects"]
    assert [one["name"] for one in subjects] == ["members", "reviewers"]


def test_a_quota_is_written_as_kubernetes_reads_it():
    values = ChartValues(chart="team", sets=("quota.pods=2000000", "quota.limits\\.memory=null"))
    hard = named(rendered(values, "sluice", "shop"), "ResourceQuota", "team")["spec"]["hard"]
    assert (hard["pods"], "limits.memory" in hard) == ("2000000", False)


@pytest.mark.parametrize(
    ("values", "told"),
    [
        (alone("team"), "set --namespace to the platform's namespace"),
        (alone("team", 'quota.pods="many"'), "/quota/pods"),
        (alone("team", 'podSecurity="privileged"'), "/podSecurity"),
        (alone("operator", 'settings.ledger="http://a.{namespace}"'), "list the namespaces"),
        (alone("operator", 'settings.mlflowUrl="http://a.{team}"'), "/settings/mlflowUrl"),
    ],
    ids=str,
)
def test_invalid_values_are_rejected_and_named(values, told):
    with pytest.raises(HelmError, match=told):
        rendered(values)
