"""Checks of the API server, the namespace and the user's permissions."""

import re
from http import HTTPStatus

import pytest
import yaml
from sluice.services.doctor.checks import run_checks
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckResult, CheckStatus
from support.house import ROOT
from support.kube.canned_api import NAMESPACED, examine, refused, site_of
from support.messages import assert_message

REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"


def greeted(response: object) -> CheckResult:
    return examine("cluster", {"/version": response})[0]


def reviewed(may) -> CheckResult:
    def review(body):
        return {"status": {"allowed": may(body["spec"]["resourceAttributes"])}}

    return examine("cluster", {REVIEWS: review})[2]


@pytest.mark.parametrize("version", ["v1.30.0", "v1.34.4", "v1.31.2-gke.100", "v2.0.0"])
def test_a_version_that_the_charts_support_is_ok(version):
    found = greeted({"gitVersion": version})
    assert found.status is CheckStatus.OK
    assert found.object.startswith("http://127.0.0.1:")


@pytest.mark.parametrize("version", ["v1.29.14", "v1.9.0", "v0.31.0"])
def test_an_older_version_is_a_failure(version):
    found = greeted({"gitVersion": version})
    assert found.status is CheckStatus.FAILURE
    assert version in found.message
    assert found.next_command == "kubectl version"


def test_the_oldest_supported_version_matches_the_chart():
    chart = yaml.safe_load((ROOT / "helm" / "sluice" / "Chart.yaml").read_text())
    minor = int(re.fullmatch(r">=1\.(\d+)\.0-0", chart["kubeVersion"])[1])
    assert greeted({"gitVersion": f"v1.{minor}.0"}).status is CheckStatus.OK
    assert greeted({"gitVersion": f"v1.{minor - 1}.99"}).status is CheckStatus.FAILURE


def test_a_server_that_is_not_kubernetes_is_a_failure():
    found = greeted("<html>hello</html>")
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message)
    assert found.next_command == "kubectl config get-contexts"


def test_an_expired_login_is_distinguished_from_an_unavailable_server():
    found = greeted((HTTPStatus.UNAUTHORIZED, ""))
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, "kubectl auth whoami")


def test_an_unreachable_server_skips_all_other_checks():
    with site_of({}) as site:
        pass
    findings = run_checks(site)
    assert findings[0].status is CheckStatus.FAILURE
    assert_message(findings[0].message, mask=[r"(?<=: ).*"])
    assert [one.group for one in findings] == [one for one in Group if one is not Group.MODELS]
    assert {one.status for one in findings[1:]} == {CheckStatus.NOT_ASKED}


def test_an_unreachable_server_is_a_failure_when_only_one_group_is_checked():
    with site_of({}) as site:
        pass
    findings = run_checks(site, [Group.STORAGE])
    assert [one.status for one in findings] == [CheckStatus.FAILURE, CheckStatus.NOT_ASKED]


def test_only_the_selected_groups_are_checked():
    with site_of({"/version": {"gitVersion": "v1.34.0"}}) as site:
        assert {one.group for one in run_checks(site, [Group.VERSIONS])} == {Group.VERSIONS}


def test_a_missing_namespace_suggests_the_install_command():
    found = examine("cluster", {})[1]
    assert (found.status, found.object) == (CheckStatus.FAILURE, "namespace sluice")
    assert found.next_command.startswith("helm upgrade --install sluice helm/sluice")


def test_a_terminating_namespace_is_a_failure():
    body = {"metadata": {"name": "sluice", "deletionTimestamp": "2026-01-01T00:00:00Z"}}
    found = examine("cluster", {NAMESPACED: body})[1]
    assert (found.status, found.next_command) == (
        CheckStatus.FAILURE,
        "kubectl describe namespace sluice",
    )


def test_each_missing_permission_is_listed():
    missing = {("list", "pods", ""), ("get", "services", "proxy")}
    found = reviewed(lambda one: (one["verb"], one["resource"], one["subresource"]) not in missing)
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message, "list pods", "get services/proxy")
    assert found.next_command == "kubectl auth can-i --list --namespace sluice"


def test_missing_cluster_wide_permissions_are_only_a_warning():
    def may(right):
        return right["namespace"] == "sluice"

    found = reviewed(may)
    assert found.status is CheckStatus.WARNING
    assert "list storageclasses.storage.k8s.io" in found.message


def test_unknown_permissions_neither_pass_nor_fail():
    found = examine("cluster", {REVIEWS: lambda _: (500, refused("busy", 500))})[2]
    assert (found.object, found.status) == ("your rights", CheckStatus.NOT_ASKED)
