"""The overview and the approval screen with a user's own rights, on a real API server."""

import html
import re

import pytest
from sluice.services.approvals import requests
from sluice.services.installation.target import Target
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import GOVERNANCE_POLICY, INCIDENT, MODEL_APPROVAL, MODEL_DEPLOYMENT
from support.console.client import Html, open_console
from support.console.cluster import build_rbac_kind, grant
from support.console.fleet import Simulation, build_incident, store_copy
from support.kube.sluice_kinds import install_kinds, policy_in_force
from support.rollout.clearance import VALIDATOR, policy_body


@pytest.fixture(scope="module")
def admin(control_plane):
    install_kinds(control_plane)
    with policy_in_force(control_plane):
        yield KubernetesClient(login(control_plane.kubeconfig))


def open_as(plane, user: str, role: str, namespace: str):
    grant(plane, user, role, namespace)
    return open_console(Target(kubeconfig=plane.kubeconfig_for(user), namespace=namespace))


def test_a_person_decides_only_in_their_role_and_under_their_own_name(
    control_plane, admin, namespace, tmp_path, monkeypatch
):
    monkeypatch.setattr(requests, "ANSWER_SECONDS", 0)  # no operator runs
    waiting = Simulation(tmp_path, "credit", "risk", "Medium")
    waiting.laptop.home.objects.put(GOVERNANCE_POLICY, policy_body())
    body = waiting.deploy(2).until(code="WaitingForClearance").body
    store_copy(admin, MODEL_DEPLOYMENT, body, namespace)
    page = f"/deployments/{namespace}/credit/approval"
    with open_as(control_plane, VALIDATOR, "sluice-validator", namespace) as console:
        response = console.get(page)
        assert "approve-as-owner modeldeployments" in Html(response)["role-owner"]
        assert "sluice-emergency" in Html(response)["role-emergency"]
        assert "approve-owner" not in Html(response)

        (address,) = re.findall(r'id="approve-validator" href="([^"]+)"', response.text)
        form = console.read(html.unescape(address))
        action, hidden = form.forms["decide"]
        typed = hidden | {"reason": "Reviewed", "by": "other@example.com", "expires": "720h"}
        as_owner = action.replace("role=validator", "role=owner")
        override = action.replace("approve?role=validator&", "override?")
        assert [console.post(one, data=typed).status_code for one in (as_owner, override)] == [
            403
        ] * 2
        assert [console.post(action, data=typed).status_code for _ in range(2)] == [200] * 2
        assert console.get(page.replace(namespace, "default")).status_code == 403
    (stored,) = admin.list(MODEL_APPROVAL, namespace)
    assert (stored["spec"]["by"], stored["spec"]["role"]) == (VALIDATOR, "Validator")
    assert stored["spec"]["policyDigest"] == body["status"]["governance"]["policyDigest"]


def test_incidents_that_the_user_may_not_list_are_not_an_all_clear(
    control_plane, admin, namespace, tmp_path
):
    body = Simulation(tmp_path, "demand", "supply", "Low").body
    store_copy(admin, MODEL_DEPLOYMENT, body, namespace)
    store_copy(admin, INCIDENT, build_incident("demand"), namespace)
    rule = {"apiGroups": ["sluice.dev"], "resources": ["modeldeployments"], "verbs": ["list"]}
    admin.post(build_rbac_kind("ClusterRole"), {"metadata": {"name": namespace}, "rules": [rule]})
    with open_as(control_plane, "lister@example.com", namespace, namespace) as console:
        page = console.read("/")
    assert "list incidents" in page["problems"]
    assert "all-clear" not in page
    with open_as(control_plane, "viewer@example.com", "sluice-viewer", namespace) as console:
        assert f"demand in {namespace}: Incident demand-1 is open." in console.read("/")["findings"]
