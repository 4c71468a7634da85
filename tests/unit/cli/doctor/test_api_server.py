"""The API server, the namespace and our own rights."""

from http import HTTPStatus

import pytest
import yaml
from sluice_cli.doctor.api_server import (
    OLDEST_VERSION,
    REQUIRED_PERMISSIONS,
    check_namespace,
    check_permissions,
    check_server_version,
)
from sluice_cli.doctor.checks import run_checks
from sluice_cli.doctor.reader import Answer, Unknown
from sluice_cli.doctor.result import CheckStatus, Group
from sluice_cli.doctor.suggested_commands import SuggestedCommands
from support.house import ROOT
from support.kube.canned_api import refused, site_of
from support.messages import assert_message

REMEDY = SuggestedCommands(namespace="sluice", release="sluice")
HOST = "https://there:6443"


def greeting(version: str) -> Answer:
    return Answer(code=200, body=f'{{"gitVersion": "{version}"}}'.encode())


@pytest.mark.parametrize("version", ["v1.30.0", "v1.34.4", "v1.31.2-gke.100", "v2.0.0"])
def test_a_version_that_the_charts_take_is_well(version):
    found = check_server_version(greeting(version), HOST, REMEDY)
    assert (found.status, found.object) == (CheckStatus.OK, HOST)


@pytest.mark.parametrize("version", ["v1.29.14", "v1.9.0", "v0.31.0"])
def test_an_older_version_is_a_failure(version):
    found = check_server_version(greeting(version), HOST, REMEDY)
    assert found.status is CheckStatus.FAILURE
    assert version in found.message
    assert found.next_command == "kubectl version"


def test_the_oldest_version_is_that_of_the_charts():
    chart = yaml.safe_load((ROOT / "helm" / "sluice" / "Chart.yaml").read_text())
    assert chart["kubeVersion"] == f">={OLDEST_VERSION[0]}.{OLDEST_VERSION[1]}.0-0"


def test_what_is_no_kubernetes_is_called_so():
    found = check_server_version(Answer(code=200, body=b"<html>hello</html>"), HOST, REMEDY)
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message)
    assert found.next_command == "kubectl config get-contexts"


def test_a_login_that_has_expired_is_told_from_a_server_that_is_away():
    found = check_server_version(Answer(code=HTTPStatus.UNAUTHORIZED), HOST, REMEDY)
    assert (found.status, found.next_command) == (CheckStatus.FAILURE, "kubectl auth whoami")


def test_without_an_answer_no_other_check_is_made():
    with site_of({}) as site:
        pass
    findings = run_checks(site)
    assert findings[0].status is CheckStatus.FAILURE
    assert_message(findings[0].message, mask=[r"(?<=: ).*"])
    assert [one.group for one in findings] == list(Group)
    assert {one.status for one in findings[1:]} == {CheckStatus.NOT_ASKED}


def test_without_an_answer_one_group_alone_does_not_look_well():
    with site_of({}) as site:
        pass
    findings = run_checks(site, [Group.STORAGE])
    assert [one.status for one in findings] == [CheckStatus.FAILURE, CheckStatus.NOT_ASKED]


def test_only_what_is_asked_for_is_examined():
    with site_of({"/version": {"gitVersion": "v1.34.0"}}) as site:
        assert {one.group for one in run_checks(site, [Group.VERSIONS])} == {Group.VERSIONS}


def test_a_namespace_that_is_not_there_comes_with_the_installation():
    found = check_namespace(None, "sluice", REMEDY)
    assert (found.status, found.object) == (CheckStatus.FAILURE, "namespace sluice")
    assert found.next_command.startswith("helm upgrade --install sluice helm/sluice")


def test_a_namespace_that_is_going_is_a_failure():
    body = {"metadata": {"name": "sluice", "deletionTimestamp": "2026-01-01T00:00:00Z"}}
    found = check_namespace(body, "sluice", REMEDY)
    assert (found.status, found.next_command) == (
        CheckStatus.FAILURE,
        "kubectl describe namespace sluice",
    )


def test_each_right_that_is_missing_is_named():
    may: dict = dict.fromkeys(REQUIRED_PERMISSIONS, True) | {
        REQUIRED_PERMISSIONS[0]: False,
        REQUIRED_PERMISSIONS[3]: False,
    }
    found = check_permissions(may, REMEDY)
    assert found.status is CheckStatus.FAILURE
    assert_message(found.message, "list pods", "get services/proxy")
    assert found.next_command == "kubectl auth can-i --list --namespace sluice"


def test_who_rules_one_namespace_alone_is_only_warned():
    may: dict = {look: not look.everywhere for look in REQUIRED_PERMISSIONS}
    found = check_permissions(may, REMEDY)
    assert found.status is CheckStatus.WARNING
    assert "list storageclasses.storage.k8s.io" in found.message


def test_rights_that_nobody_could_tell_are_neither_pass_nor_fail():
    may: dict = dict.fromkeys(
        REQUIRED_PERMISSIONS, Unknown(why=refused("busy")["message"], code=500)
    )
    assert check_permissions(may, REMEDY).status is CheckStatus.NOT_ASKED
