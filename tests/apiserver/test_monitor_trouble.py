"""The monitor on a real API server and the ledger's real service."""

from contextlib import closing

import pytest
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from support.kube.sluice_kinds import install_kinds
from support.ledger.service import ServiceProcess
from support.ledger.world import new_database
from support.monitor.monitored_model import MonitoredModel
from support.monitor.skewed_model import SkewedModel

pytestmark = pytest.mark.stress


@pytest.fixture
def service(tmp_path):
    process = ServiceProcess(database=new_database(), folder=tmp_path)
    process.start()
    yield process
    process.stop()


def test_two_monitors_and_an_hour_without_the_ledger_give_one_incident(
    control_plane, namespace, service
):
    install_kinds(control_plane)
    api = KubernetesClient(login(control_plane.kubeconfig))
    model = MonitoredModel(api, service.address.ledger(), namespace, maxSilence="30m")
    model.monitors.append(model.start_monitor())
    model.serve(2)
    model.serve(3, age=1)
    model.act("Acknowledge")

    service.kill()
    model.wait(60)
    assert {(c.status, c.reason) for c in model.status.conditions} == {
        ("Unknown", "LedgerUnavailable")
    }
    assert (model.status.state, model.endings) == ("Unknown", ["Acknowledged"])

    service.start()
    model.wait(2)
    model.serve(50)
    model.wait(12)
    (incident,) = model.incidents
    assert [one.reason for one in incident.status.timeline] == [
        "InputDrift",
        "Acknowledge",
        "InputDriftEnded",
        "Recovered",
    ]
    assert (model.status.state, model.status.rows) == ("Ok", 55 * 500)


def test_wrong_features_are_reported_with_examples(control_plane, namespace, service, tmp_path):
    install_kinds(control_plane)
    api = KubernetesClient(login(control_plane.kubeconfig))
    model = SkewedModel(tmp_path, api, service.address.ledger().in_namespace(namespace), namespace)
    with closing(model.view.store):
        model.log(wrong=20)
    skew = model.check()
    assert (skew.rows, skew.wrong, skew.examples[0].served) == (100, 0.2, "123456.5")
    assert (model.count().wrong, model.endings) == (20, ["Open"])
