"""`sluice doctor` on a real API server: each fault is reported with a command that addresses it.

Helm installs the release from our charts. No controller runs, so the tests write the statuses that
Kubernetes would report, first for a healthy release and then for one with a single fault.
"""

import shlex
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx
import pytest
import yaml
from sluice import Client
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.reader import Reader
from sluice.services.doctor.result import CheckResult, CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice_base.version import VERSION
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.kube.rbac import PERMISSIONS
from support.cli.doctor_commands import commands_of_doctor
from support.cli.doctor_ward import Ward, painted
from support.cli.printed import find_line, find_numbers
from support.cli.real_commands import fault_of
from support.eventually import eventually
from support.house import ROOT
from support.kube.control_plane import ControlPlane
from support.kube.control_plane_namespace import MERGE
from support.kube.shared_plane import borrow_control_plane
from support.messages import assert_message

KINDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
FOREIGN = (ROOT / "tests" / "support" / "crds", ROOT / "tests" / "support" / "crds_of_charts")
NOWHERE = "255.255.255.255"
"""An address that the kernel immediately refuses to connect to."""
IMAGE = f"sluice-ledger:{VERSION}"


@pytest.fixture(scope="module")
def control_plane() -> Iterator[ControlPlane]:
    """A control plane without Sluice's CRDs, because a release installs them here."""
    with borrow_control_plane(bare=True) as plane:
        yield plane


@pytest.fixture(scope="module")
def bare(control_plane: ControlPlane, tmp_path_factory) -> Iterator[Ward]:
    """A cluster in which nothing is installed."""
    name, home = f"doctor-{uuid4().hex[:8]}", tmp_path_factory.mktemp("helm")
    with control_plane.client() as client:
        yield Ward(plane=control_plane, client=client, namespace=name, home=home)


@pytest.fixture(scope="module")
def empty(bare: Ward) -> dict[str, CheckResult]:
    """The problems that the doctor finds in the empty cluster."""
    return bare.ill()


@pytest.fixture(scope="module")
def ward(bare: Ward, empty: dict[str, CheckResult]) -> Ward:
    """A healthy release with only the operator, the ledger and their database."""
    for place in FOREIGN:
        applied = bare.plane.kubectl("apply", "--server-side", "-f", str(place))
        assert applied.returncode == 0, applied.stderr
    off = ("object-store", "mlflow", "prometheus", "seldon", "kfp")
    sets = [option for part in off for option in ("--set", f"{part}.enabled=false")]
    named = ("mlflowUrl=", "prometheusUrl=http://prometheus.monitoring.svc:9090")
    sets += [option for one in named for option in ("--set", f"operator.settings.{one}")]
    bare.carry_out(empty["release sluice"].next_command, *sets)
    eventually(lambda: served(bare.client), within=20)
    return bare


def definitions(client: httpx.Client) -> list[str]:
    listed = client.get(KINDS).json()["items"]
    names = [one["metadata"]["name"] for one in listed]
    return [name for name in names if name.endswith(".sluice.dev")]


def served(client: httpx.Client) -> bool:
    path = f"/apis/{MODEL_DEPLOYMENT.api_version}/{MODEL_DEPLOYMENT.plural}"
    return client.get(path).status_code == 200


def test_a_healthy_release_passes_the_kubernetes_checks(ward: Ward) -> None:
    groups = (Group.CLUSTER, Group.KINDS, Group.RELEASE, Group.VERSIONS, Group.RIGHTS)
    assert ward.ill(*groups) == {}
    said = {one.object: one.status for one in ward.findings(*groups)}
    assert said["deployment sluice-operator"] is CheckStatus.OK
    assert said["serviceaccount sluice-operator"] is CheckStatus.OK
    found = Client(kubeconfig=ward.plane.kubeconfig, namespace=ward.namespace).doctor(only=groups)
    assert not found.failed
    assert dict(zip(found.checks["object"], found.checks["status"], strict=True)) == said


def test_the_command_for_an_empty_cluster_installs_what_was_missing(
    ward: Ward, empty: dict[str, CheckResult]
) -> None:
    """The fixture has already run the command."""
    missing = {f"customresourcedefinition {name}" for name in definitions(ward.client)}
    assert len(missing) == 11
    expected = {f"namespace {ward.namespace}", "release sluice", *missing}
    assert set(empty) == expected | {"customresourcedefinition models.mlops.seldon.io"}
    assert {empty[what].next_command for what in expected} == {ward.remedy.install()}


def test_the_command_for_an_outdated_kind_brings_it_up_to_date(ward: Ward) -> None:
    name = "modeldeployments.sluice.dev"
    body = ward.client.get(f"{KINDS}/{name}").json()
    spec = body["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    del spec["properties"]["suspend"]
    ward.client.put(f"{KINDS}/{name}", json=body).raise_for_status()
    found = ward.ill(Group.KINDS)
    assert set(found) == {f"customresourcedefinition {name}"}
    told = found[f"customresourcedefinition {name}"]
    assert "properties.spec.properties.suspend:" in told.message
    ward.carry_out(told.next_command)
    assert ward.ill(Group.KINDS) == {}


def test_the_command_for_a_wrong_image_does_not_deploy_it_again(ward: Ward) -> None:
    """A user has set an image tag, and Helm reuses that value in later upgrades."""

    def image() -> str:
        deployment = ward.client.get(f"{ward.path('apps/v1', 'deployments')}/sluice-ledger").json()
        return str(deployment["spec"]["template"]["spec"]["containers"][0]["image"])

    ward.carry_out(ward.remedy.upgrade("sluice", "--set", "ledger.image.tag=9.9.9"))
    assert image() == "sluice-ledger:9.9.9"
    told = ward.ill(Group.VERSIONS)["deployment sluice-ledger"]
    ward.carry_out(told.next_command)
    assert image() == IMAGE
    assert ward.ill(Group.VERSIONS) == {}


def test_a_revoked_permission_is_reported(ward: Ward) -> None:
    role = f"/apis/rbac.authorization.k8s.io/v1/clusterroles/{ward.namespace}-sluice-operator"
    before = ward.client.get(role).json()
    rules = [rule for rule in before["rules"] if "experiments" not in rule["resources"]]
    assert rules != before["rules"]
    ward.client.patch(role, json={"rules": rules}, headers=MERGE).raise_for_status()
    found = eventually(lambda: ward.ill(Group.RIGHTS), within=10)
    told = found["serviceaccount sluice-operator"]
    assert "experiments.mlops.seldon.io" in told.message
    ward.carry_out(told.next_command)
    eventually(lambda: ward.ill(Group.RIGHTS) == {}, within=10)


def test_every_permission_in_the_table_is_checked_with_the_api_server(ward: Ward) -> None:
    somebody = replace(ward.remedy, kubeconfig=administrator(ward, "asker"))
    diagnose(somebody, [Group.RIGHTS])
    asked = [r for r in ward.plane.requests("asker") if r.resource == "subjectaccessreviews"]
    assert len(asked) >= sum(len(one.verbs) for one in PERMISSIONS)


def administrator(ward: Ward, name: str) -> Path:
    """A kubeconfig with full access, whose user name identifies its requests."""
    return ward.plane.kubeconfig_for(name, ("system:masters",))


def test_a_pending_claim_is_reported_with_its_storage_class(ward: Ward) -> None:
    claim = {
        "metadata": {
            "name": "waiting",
            "labels": {
                "app.kubernetes.io/part-of": "sluice",
                "app.kubernetes.io/instance": "sluice",
            },
        },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "fast",
            "resources": {"requests": {"storage": "1Gi"}},
        },
    }
    ward.post("v1", "persistentvolumeclaims", claim)
    told = ward.ill(Group.STORAGE)["persistentvolumeclaim waiting"]
    find_line(told.message, "Pending", "StorageClass", "fast")
    assert told.next_command.startswith(
        "kubectl describe persistentvolumeclaim waiting --namespace"
    )
    ward.client.delete(f"{ward.path('v1', 'persistentvolumeclaims')}/waiting")


def test_a_missing_secret_that_pods_read_is_reported(ward: Ward) -> None:
    path = f"{ward.path('v1', 'secrets')}/sluice-postgresql-ledger"
    body = ward.client.get(path).json()
    ward.client.delete(path).raise_for_status()
    told = ward.ill(Group.STORAGE)["secret sluice-postgresql-ledger"]
    key = next(iter(body["data"]))
    assert told.next_command.startswith(
        f"kubectl create secret generic sluice-postgresql-ledger --from-file={key} --namespace"
    )
    del body["metadata"]["resourceVersion"], body["metadata"]["uid"]
    ward.post("v1", "secrets", body)
    assert "secret sluice-postgresql-ledger" not in ward.ill(Group.STORAGE)


def test_a_missing_backup_secret_is_reported_before_the_first_backup(ward: Ward) -> None:
    example = ROOT / "examples" / "production" / "backup" / "s3.values.yaml"
    ward.carry_out(ward.remedy.upgrade(), "--values", str(example))
    told = ward.ill(Group.STORAGE)["secret backup-store"]
    assert "--from-file=accesskey --from-file=secretkey" in told.next_command
    ward.carry_out(ward.remedy.upgrade(), "--set", "backup.enabled=false")
    assert "secret backup-store" not in ward.ill(Group.STORAGE)


def test_only_the_metadata_of_a_secret_is_read(ward: Ward) -> None:
    reader = Reader(KubernetesClient(login(ward.plane.kubeconfig)))
    found = reader.one(f"{ward.path('v1', 'secrets')}/sluice-postgresql-ledger", metadata=True)
    assert isinstance(found, dict)
    assert set(found) == {"kind", "apiVersion", "metadata"}


@pytest.fixture
def unready_ledger(ward: Ward) -> Iterator[str]:
    """The name of a ledger Pod that its Deployment is still waiting for."""
    deployment = ward.client.get(f"{ward.path('apps/v1', 'deployments')}/sluice-ledger").json()
    template = deployment["spec"]["template"]
    pod = {
        "metadata": {"name": "sluice-ledger-1", **template["metadata"]},
        "spec": template["spec"],
    }
    ward.post("v1", "pods", pod)
    generation = deployment["metadata"]["generation"]
    none = {"readyReplicas": 0, "replicas": 1, "observedGeneration": generation}
    ward.paint("apps/v1", "deployments", "sluice-ledger", none)
    yield "sluice-ledger-1"
    ward.client.request(
        "DELETE", f"{ward.path('v1', 'pods')}/sluice-ledger-1", json={"gracePeriodSeconds": 0}
    )
    painted(ward)


def state(**waiting: str) -> dict[str, Any]:
    return {
        "name": "ledger",
        "image": IMAGE,
        "imageID": "",
        "ready": False,
        "restartCount": 5,
        "state": {"waiting": waiting},
    }


def test_an_image_pull_failure_is_reported_with_the_image(ward: Ward, unready_ledger: str) -> None:
    words = f'Back-off pulling image "{IMAGE}"'
    status = {"containerStatuses": [state(reason="ImagePullBackOff", message=words)]}
    ward.paint("v1", "pods", unready_ledger, status)
    found = ward.ill(Group.RELEASE)
    assert set(found) == {f"pod {unready_ledger}"}
    told = found[f"pod {unready_ledger}"]
    find_line(told.message, IMAGE, words, "deployment sluice-ledger")
    assert find_numbers(told.message)[:2] == [0, 1]
    assert told.next_command.startswith(f"kubectl describe pod {unready_ledger} --namespace")


def test_a_crashing_pod_is_reported_with_the_command_for_its_previous_log(
    ward: Ward, unready_ledger: str
) -> None:
    ended = {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}
    crashed = state(reason="CrashLoopBackOff", message="back-off 5m0s") | {"lastState": ended}
    ward.paint("v1", "pods", unready_ledger, {"containerStatuses": [crashed]})
    told = ward.ill(Group.RELEASE)[f"pod {unready_ledger}"]
    find_line(told.message, "OOMKilled", 137)
    assert told.next_command.startswith(
        f"kubectl logs {unready_ledger} --container ledger --previous"
    )


def test_an_unschedulable_pod_is_reported_with_the_scheduler_message(
    ward: Ward, unready_ledger: str
) -> None:
    words = "0/1 nodes are available: 1 Insufficient memory."
    unplaced = {"type": "PodScheduled", "status": "False", "message": words}
    ward.paint("v1", "pods", unready_ledger, {"conditions": [unplaced]})
    assert words in ward.ill(Group.RELEASE)[f"pod {unready_ledger}"].message


def test_a_service_without_a_ready_pod_is_reported_with_a_pointer_to_its_pods(ward: Ward) -> None:
    told = ward.ill(Group.LEDGER)["service sluice-ledger"]
    assert_message(told.message)
    assert told.next_command.startswith("kubectl get pods --selector")
    assert "app.kubernetes.io/name=ledger" in told.next_command


def test_a_service_that_the_proxy_cannot_reach_is_reported_with_an_alternative(
    ward: Ward, unready_ledger: str
) -> None:
    status = {"podIP": NOWHERE, "podIPs": [{"ip": NOWHERE}]}
    ward.paint("v1", "pods", unready_ledger, status)
    target = {"kind": "Pod", "name": unready_ledger, "namespace": ward.namespace}
    addresses = [{"ip": NOWHERE, "targetRef": target}]
    ready = [{"addresses": addresses, "ports": [{"name": "http", "port": 8080}]}]
    ward.post("v1", "endpoints", {"metadata": {"name": "sluice-ledger"}, "subsets": ready})
    (found,) = ward.findings(Group.LEDGER)
    ward.client.delete(f"{ward.path('v1', 'endpoints')}/sluice-ledger").raise_for_status()
    assert found.status is CheckStatus.NOT_ASKED
    assert "error trying to reach service" in found.message
    assert found.next_command.startswith(
        "kubectl port-forward service/sluice-ledger 8080 --namespace"
    )


def test_an_operator_that_never_led_is_reported_with_a_pointer_to_its_log(ward: Ward) -> None:
    told = ward.ill(Group.OPERATOR)["lease sluice-operator"]
    assert_message(told.message)
    assert told.next_command.startswith("kubectl logs deployment/sluice-operator")


@pytest.mark.parametrize(("seconds", "ill"), [(5, False), (600, True)])
def test_lease_expiry_uses_the_api_server_clock(ward: Ward, seconds: int, ill: bool) -> None:
    renewed = datetime.now(UTC) - timedelta(seconds=seconds)
    stamp = renewed.isoformat(timespec="microseconds").replace("+00:00", "Z")
    lease = {
        "metadata": {"name": "sluice-operator"},
        "spec": {"holderIdentity": "operator-1", "renewTime": stamp, "leaseDurationSeconds": 15},
    }
    ward.post("coordination.k8s.io/v1", "leases", lease)
    found = ward.ill(Group.OPERATOR)
    ward.client.delete(f"{ward.path('coordination.k8s.io/v1', 'leases')}/sluice-operator")
    assert ("lease sluice-operator" in found) is ill


def test_a_stalled_modeldeployment_is_reported(ward: Ward) -> None:
    group, plural = MODEL_DEPLOYMENT.api_version, MODEL_DEPLOYMENT.plural
    body = yaml.safe_load((ROOT / "manifests" / "samples" / "canary.yaml").read_text())
    name = body["metadata"]["name"]
    body["metadata"] = {"name": name}
    ward.post(group, plural, body)
    stalled = {
        "type": "Stalled",
        "status": "True",
        "reason": "EngineRefused",
        "message": "name is taken: model churn",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    ward.paint(group, plural, name, {"conditions": [stalled]})
    told = ward.ill(Group.OPERATOR)[f"modeldeployment {name}"]
    find_line(told.message, "Stalled", "True", "EngineRefused", "name is taken: model churn")
    assert told.next_command.startswith(
        f"kubectl describe modeldeployments.sluice.dev {name} --namespace"
    )
    ward.client.delete(f"{ward.path(group, plural)}/{name}")


def test_a_user_without_permissions_gets_only_the_permission_failure(ward: Ward) -> None:
    stranger = replace(ward.remedy, kubeconfig=ward.plane.kubeconfig_for("stranger"))
    found = diagnose(stranger)
    mine = next(one for one in found if one.object == "your rights")
    assert mine.status is CheckStatus.FAILURE
    assert "list pods" in mine.message
    assert [one.object for one in found if one.status is CheckStatus.FAILURE] == ["your rights"]
    assert ward.obeys(mine.next_command) == ""


def test_a_release_with_another_name_is_reported(ward: Ward) -> None:
    other = replace(ward.remedy, release="production")
    told = next(one for one in diagnose(other, [Group.RELEASE]))
    assert_message(told.message, "sluice", "--release", mask=[ward.namespace])
    assert ward.helm(*shlex.split(told.next_command.partition(" --namespace ")[0])[1:])


def test_an_unavailable_api_server_is_the_only_failure(ward: Ward) -> None:
    ward.plane.kill_api_server()
    try:
        found = diagnose(ward.remedy)
    finally:
        ward.plane.start_api_server()
    failed = [one for one in found if one.status is CheckStatus.FAILURE]
    assert [one.group for one in failed] == [Group.CLUSTER]
    assert failed[0].object == ward.plane.url
    assert {one.group for one in found} == set(Group) - {Group.MODELS}


def test_the_doctor_changes_nothing(ward: Ward) -> None:
    diagnose(replace(ward.remedy, kubeconfig=administrator(ward, "reader")))
    made = list(ward.plane.requests("reader"))
    reviews = {"selfsubjectaccessreviews", "subjectaccessreviews"}
    assert len(made) > len(reviews)
    assert [r for r in made if r.verb not in {"get", "list"} and r.resource not in reviews] == []


COMMANDS = [
    command
    for context in ("", "production")
    for command in commands_of_doctor(
        SuggestedCommands(
            namespace="ml", release="sluice", kubeconfig=Path("my config"), context=context
        )
    )
]


@pytest.mark.parametrize("command", COMMANDS, ids=str)
def test_every_command_that_the_doctor_suggests_is_valid(command) -> None:
    assert fault_of(command.text) == "", command.text
