"""Monitors with the chart's settings and permissions, under a real Prometheus and Alertmanager.

The tests depend on each other and run in this order. They use model age, the cheapest alarm.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_core.local.process import Process
from sluice_ledger.url import sqlite_url
from support.charts.helm import alone, named, rendered
from support.cli.printed import find_line, find_numbers
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.shared_plane import borrow_control_plane
from support.kube.sluice_kinds import install_kinds
from support.messages import assert_message
from support.prometheus.alerting import Alerting, alerting
from support.serving.process import free_ports

MONITOR = (sys.executable, "-m", "sluice_monitor")
OWNER = 'Zoë\'s "team" \\ {{ $value }}'
REPORTING = "count(sluice_monitor_last_pass_seconds)"
LOOPBACK = {"SLUICE_BIND": "127.0.0.1", "SLUICE_HEALTH_PORT": "0"}


@dataclass(kw_only=True)
class Site:
    """A release in the namespace `sluice`, and deployments in `shop`."""

    plane: ControlPlane
    folder: Path
    ports: list[int] = field(default_factory=lambda: list(free_ports(2)))
    variables: dict[str, str] = field(default_factory=dict)
    replicas: list[Process] = field(default_factory=list)

    def kubectl(self, *words: str, stdin: str = "") -> None:
        done = self.plane.kubectl(*words, stdin=stdin)
        assert done.returncode == 0, done.stderr

    def install(self) -> None:
        install_kinds(self.plane)
        for name in ("sluice", "shop"):
            self.kubectl("create", "namespace", name)
        ledger = f'settings.ledger="{sqlite_url(self.folder / "ledger.db")}"'
        quick = "monitor.settings.pollSeconds=0.5"
        objects = rendered(alone("operator", ledger, quick, "crds.install=false"))
        ours = [one for one in objects if "monitor" in one["metadata"]["name"]]
        self.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(ours))
        pod = named(ours, "Deployment", "sluice-monitor")["spec"]["template"]["spec"]
        login = self.plane.kubeconfig_for_service_account("sluice", pod["serviceAccountName"])
        given = {one["name"]: one.get("value", "pod") for one in pod["containers"][0]["env"]}
        self.variables = given | LOOPBACK | {"SLUICE_KUBECONFIG": str(login)}

    def start_replica(self) -> None:
        self.ports.reverse()
        variables = self.variables | {"SLUICE_METRICS_PORT": self.ports[0]}
        command = ["/usr/bin/env", *(f"{name}={value}" for name, value in variables.items())]
        self.replicas.append(Process([*command, *MONITOR], self.folder / "monitor.log"))

    def stop_replica(self) -> None:
        """Stop the oldest replica."""
        self.replicas.pop(0).close(10)

    def deploy(self, name: str, **spec: object) -> None:
        uri, monitor = f"models:/{name}@challenger", {"owner": OWNER, "maxAge": "1s"}
        body = {
            "apiVersion": "sluice.dev/v1alpha1",
            "kind": "ModelDeployment",
            "metadata": {"name": name, "namespace": "shop"},
            "spec": {
                "model": {"uri": uri},
                "strategy": {"type": "Immediate"},
                "monitor": monitor,
                **spec,
            },
        }
        self.kubectl("apply", "-f", "-", stdin=json.dumps(body))
        status = {"stable": {"name": f"{name}-1a", "uri": f"models:/{name}/1"}}
        self.patch(f"modeldeployment/{name}", "--subresource=status", status=status)

    def patch(self, what: str, *options: str, **parts: object) -> None:
        self.kubectl("patch", what, "-n", "shop", "--type=merge", "-p", json.dumps(parts), *options)

    def act(self, incident: str, *verbs: str) -> None:
        actions = [{"verb": verb, "by": "zoe", "reason": "known"} for verb in verbs]
        self.patch(f"incident/{incident}", spec={"actions": actions})

    def await_incident(self, name: str) -> None:
        eventually(lambda: not self.kubectl("get", "incident", name, "-n", "shop"), every=0.5)

    def examine(self) -> dict[str, CheckResult]:
        login = self.plane.kubeconfig
        commands = SuggestedCommands(namespace="sluice", release="sluice", kubeconfig=login)
        return {one.object: one for one in diagnose(commands, [Group.MONITOR])}


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with borrow_control_plane() as plane:
        found = Site(plane=plane, folder=tmp_path_factory.mktemp("monitor"))
        try:
            found.install()
            found.start_replica()
            yield found
        finally:
            for replica in found.replicas:
                replica.close(10)


@pytest.fixture(scope="module")
def alerts(site: Site) -> Iterator[Alerting]:
    with alerting(site.folder, [f"127.0.0.1:{port}" for port in site.ports]) as found:
        yield found


def await_number(alerts: Alerting, query: str, number: float | None) -> None:
    eventually(lambda: alerts.prometheus.number(query) == number, within=90, every=0.2)


def await_active(alerts: Alerting, *states: str) -> None:
    read = alerts.alertmanager.list_active
    eventually(lambda: [one["annotations"]["state"] for one in read()] == [*states], 60, 0.2)


def test_an_incident_is_one_alert_with_owner_runbook_and_commands(site, alerts) -> None:
    site.deploy("churn")
    alert = alerts.await_alert("churn-1", within=120)
    labels, text = alert["labels"], alert["annotations"]
    assert (labels["owner"], labels["severity"], labels["namespace"]) == (OWNER, "info", "shop")
    assert text["summary"].startswith("shop/churn: ")
    assert "maxAge" in text["summary"]
    assert text["runbook_url"] == "docs/operations/runbook.md#stale"
    assert text["description"].split("`")[1::2] == [
        "sluice incidents get churn-1 --namespace shop",
        "sluice monitor churn --namespace shop",
    ]


def test_a_standby_reports_nothing_until_it_takes_over(site, alerts) -> None:
    site.start_replica()
    await_number(alerts, "count(sluice_monitor_leading)", 2)
    assert alerts.prometheus.number(REPORTING) == 1
    site.stop_replica()
    await_number(alerts, f'sluice_monitor_incident{{instance=~".*:{site.ports[0]}"}}', 1)


def test_neither_restarts_nor_an_acknowledgement_repeat_the_alert(site, alerts) -> None:
    site.stop_replica()
    await_number(alerts, "absent_over_time(sluice_monitor_leading[2s])", 1)
    assert site.examine()["lease sluice-monitor"].message.startswith("the monitor has no leader")
    site.start_replica()
    for server in (alerts.alertmanager, alerts.prometheus):
        server.stop()
        server.start()
    site.act("churn-1", "Acknowledge")
    await_active(alerts, "Acknowledged")
    site.act("churn-1", "Acknowledge", "Close")
    alerts.await_alert("churn-1", "resolved")
    assert [one["status"] for one in alerts.list_alerts()] == ["firing", "resolved"]


@pytest.mark.parametrize("name", ["alertmanager", "prometheus"])
def test_an_incident_is_reported_after_a_server_recovers(site, alerts, name: str) -> None:
    server, incident = getattr(alerts, name), f"{name}-1"
    server.stop()
    site.deploy(name)
    site.await_incident(incident)
    if server is alerts.alertmanager:
        await_number(alerts, f'ALERTS{{incident="{incident}"}} offset 1s', 1)
    server.start()
    alerts.await_alert(incident)
    site.kubectl("delete", "modeldeployment", name, "-n", "shop")
    alerts.await_alert(incident, "resolved")
    assert len(alerts.list_alerts(incident)) == 2


def test_the_doctor_names_a_namespace_where_the_monitor_may_not_retrain(site, alerts) -> None:
    assert {one.status for one in site.examine().values()} == {CheckStatus.OK}
    site.deploy("fraud", retraining={"cronJob": "fraud"})
    found = site.examine()["retraining in shop"]
    assert found.status is CheckStatus.FAILURE
    find_line(found.message, "shop", "`monitor.retraining.namespaces`")


def test_a_monitor_without_its_token_runs_and_reports_that_it_is_blind(site, alerts) -> None:
    site.stop_replica()
    site.variables["SLUICE_LEDGER"] = alerts.prometheus.url  # never called without a token
    site.variables["SLUICE_LEDGER_TOKEN_FILE"] = str(site.folder / "token")
    site.start_replica()
    await_number(alerts, 'sluice_monitor_deployments{state="Unknown"}', 2)
    found = site.examine()["modelmonitors"]
    assert found.status is CheckStatus.WARNING
    assert find_numbers(found.message)[:2] == [2, 2]
    find_line(found.message, site.folder / "token", "SLUICE_LEDGER_TOKEN_FILE")


@pytest.mark.parametrize(
    ("variables", "name"),
    [({}, "SLUICE_LEDGER"), ({"SLUICE_MAX_RUN": "1"}, "SLUICE_MAX_RUNS")],
)
def test_an_invalid_setting_stops_the_process_with_a_one_line_error(variables, name: str) -> None:
    done = subprocess.run(MONITOR, env=variables, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert_message(done.stderr, name)
