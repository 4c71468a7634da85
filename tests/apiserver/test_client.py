"""Client behaviour that needs a real API server: rejections, permissions and outages."""

import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from sluice_core.controller.leader_election import LeaderElector
from sluice_kube.client import ClientOptions, KubernetesClient, build_path
from sluice_kube.error_response import OPERATOR_ROLE, RequestInfo
from sluice_kube.errors import (
    ClusterError,
    ForbiddenError,
    InvalidError,
    KindNotInstalledError,
    NotFoundError,
    UnavailableError,
)
from sluice_kube.interface import KubernetesApi, Plain
from sluice_kube.list_reader import ListReader
from sluice_kube.login import login
from sluice_kube.resources import CRD, EVENT, FIELD_MANAGER, LEASE, SELDON_EXPERIMENT, Kind
from sluice_operator.backend.object_writer import ObjectWriter
from sluice_operator.backend.objects import DesiredObject
from sluice_operator.backend.seldon.version import V2
from sluice_operator.backend.target import DeploymentTarget
from sluice_operator.kube.cache import ObjectCache
from sluice_operator.kube.rbac import cluster_role, lease_role, missing_permissions
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.world import THING, definition
from support.messages import assert_message, raises

RBAC = "rbac.authorization.k8s.io"
CLUSTER_ROLE = Kind(
    group=RBAC, version="v1", kind="ClusterRole", plural="clusterroles", namespaced=False
)
CLUSTER_BINDING = Kind(
    group=RBAC,
    version="v1",
    kind="ClusterRoleBinding",
    plural="clusterrolebindings",
    namespaced=False,
)
ROLE = Kind(group=RBAC, version="v1", kind="Role", plural="roles")
BINDING = Kind(group=RBAC, version="v1", kind="RoleBinding", plural="rolebindings")
SPLIT = Kind(group="client.sluice.dev", version="v1", kind="Split", plural="splits")
STRICT = Kind(group="client.sluice.dev", version="v1", kind="Strict", plural="stricts")
RULE = {"rule": "self.weight <= 100", "message": "weight is at most 100; give percent"}
OPERATOR = "sluice-operator"


@pytest.fixture
def cluster(control_plane: ControlPlane) -> KubernetesClient:
    return KubernetesClient(
        login(control_plane.kubeconfig), ClientOptions(user_agent="sluice/test")
    )


@pytest.fixture
def strict(cluster: KubernetesClient) -> Kind:
    """A kind with a schema and a rule."""
    crd = definition(STRICT)
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    schema["properties"]["spec"]["x-kubernetes-validations"] = [RULE]
    install(cluster, STRICT, crd)
    return STRICT


@pytest.fixture
def operator(control_plane: ControlPlane, cluster: KubernetesApi, namespace: str) -> KubernetesApi:
    """A client with only the operator's roles."""
    name = f"{OPERATOR}-{namespace}"
    subject = {"kind": "User", "apiGroup": RBAC, "name": name}
    role, own = cluster_role(), lease_role(namespace)
    role["metadata"]["name"] = name
    cluster.apply(CLUSTER_ROLE, role)
    cluster.apply(ROLE, own)
    binding = {"subjects": [subject]}
    everywhere = {"apiGroup": RBAC, "kind": "ClusterRole", "name": name}
    cluster.apply(CLUSTER_BINDING, {"metadata": {"name": name}, "roleRef": everywhere, **binding})
    here = {"apiGroup": RBAC, "kind": "Role", "name": own["metadata"]["name"]}
    metadata = {"name": OPERATOR, "namespace": namespace}
    cluster.apply(BINDING, {"metadata": metadata, "roleRef": here, **binding})
    client = KubernetesClient(login(control_plane.kubeconfig_for(name)))
    eventually(lambda: client.allowed("patch", SELDON_EXPERIMENT))
    eventually(lambda: client.allowed("create", LEASE, namespace))
    return client


@pytest.fixture
def own_plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """A control plane that the test may break."""
    plane = ControlPlane.start(tmp_path_factory.mktemp("plane"))
    yield plane
    plane.stop()


def install(cluster: KubernetesApi, kind: Kind, crd: Plain) -> None:
    cluster.apply(CRD, crd)

    def served() -> bool:
        try:
            cluster.list(kind)
        except (KindNotInstalledError, UnavailableError):
            return False
        return True

    eventually(served, within=20)


def test_manual_additions_to_our_object_are_removed_and_we_keep_ownership(
    control_plane: ControlPlane, cluster: KubernetesApi, namespace: str
) -> None:
    """See docs/internals/operator-design.md for why Seldon's objects are replaced."""
    install(cluster, SPLIT, definition(SPLIT))
    place = DeploymentTarget(namespace=namespace, deployment="churn", owner_uid="uid-1")
    pen = ObjectWriter(place, V2, cluster, ObjectCache())
    pen.write(split(weight=1), None)
    by_hand = {"spec": {"mirror": {"name": "spy"}}}
    for weight in (2, 3):
        control_plane.kubectl(
            *("patch", "splits.client.sluice.dev", "churn", "-n", namespace),
            *("--type=merge", "-p", json.dumps(by_hand), "--field-manager=hand"),
        )
        present = cluster.get(SPLIT, namespace, "churn")
        assert present is not None
        assert present["spec"]["mirror"] == {"name": "spy"}
        pen.write(split(weight=weight), present)
    after = cluster.get(SPLIT, namespace, "churn")
    assert after is not None
    assert after["spec"] == {"weight": 3}
    shown = control_plane.kubectl(
        *("get", "splits.client.sluice.dev", "churn", "-n", namespace),
        *("-o", "json", "--show-managed-fields"),
    )
    entries = json.loads(shown.stdout)["metadata"]["managedFields"]
    owners = {(one["manager"], one["operation"]) for one in entries}
    assert owners == {(FIELD_MANAGER, "Apply"), (FIELD_MANAGER, "Update")}


def split(weight: int) -> DesiredObject:
    return DesiredObject(
        kind=SPLIT, name="churn", spec={"weight": weight, "mirror": None}, epoch=weight
    )


def thing(namespace: str, name: str = "churn", **spec: object) -> Plain:
    return {"metadata": {"namespace": namespace, "name": name}, "spec": spec}


def test_a_rule_violation_is_reported_with_its_field_and_remedy(cluster, strict, namespace) -> None:
    with pytest.raises(InvalidError, match=r"spec: .*weight is at most 100; give percent"):
        cluster.create(strict, thing(namespace, weight=101))


def test_a_wrong_type_is_reported_as_an_invalid_object(cluster, strict, namespace) -> None:
    with pytest.raises(InvalidError, match=r"\.spec\.weight"):
        cluster.create(strict, thing(namespace, weight="much"))


def test_an_invalid_name_is_reported_with_its_field(cluster, strict, namespace) -> None:
    with pytest.raises(InvalidError, match=r"metadata\.name"):
        cluster.create(strict, thing(namespace, name="Not_A_Name"))


def test_a_missing_namespace_is_reported(cluster, strict) -> None:
    with pytest.raises(NotFoundError, match='namespaces "nowhere" not found'):
        cluster.create(strict, thing("nowhere"))
    assert cluster.get(strict, "nowhere", "churn") is None


def test_applying_an_unknown_field_is_rejected(cluster, strict, namespace) -> None:
    with pytest.raises(InvalidError, match=r"\.spec\.weigth: field not declared in schema"):
        cluster.create(strict, thing(namespace, weigth=1))


def test_replacing_with_an_unknown_field_logs_a_warning(cluster, strict, namespace, caplog) -> None:
    made = cluster.create(strict, thing(namespace, weight=1))
    after = cluster.replace(strict, {**made, "spec": {"weight": 1, "weigth": 2}})
    assert after["spec"] == {"weight": 1}
    assert any("spec.weigth" in record.getMessage() for record in caplog.records)


def test_a_version_that_is_not_served_counts_as_not_installed(cluster, strict, namespace) -> None:
    newer = Kind(group=strict.group, version="v2", kind=strict.kind, plural=strict.plural)
    with raises(KindNotInstalledError, "KindNotInstalled", "v2", mask=[namespace]):
        cluster.get(newer, namespace, "churn")


def test_all_our_fields_are_owned_by_one_apply_manager(control_plane, cluster, strict, namespace):
    cluster.create(strict, thing(namespace, weight=1))
    cluster.apply(strict, thing(namespace, weight=2))
    path = f"/apis/{strict.api_version}/namespaces/{namespace}/{strict.plural}/churn"
    with control_plane.client() as http:
        (entry,) = http.get(path).json()["metadata"]["managedFields"]
    assert (entry["manager"], entry["operation"]) == ("sluice", "Apply")
    assert json.dumps(entry["fieldsV1"]["f:spec"]) == '{"f:weight": {}}'


def test_whoami_returns_the_service_account(control_plane: ControlPlane) -> None:
    account = control_plane.kubeconfig_for_service_account("ops", "sluice")
    assert KubernetesClient(login(account)).whoami() == "system:serviceaccount:ops:sluice"


def write_kubeconfig(plane: ControlPlane, file: Path, user: dict[str, object]) -> Path:
    """Write the admin kubeconfig with these user fields changed. None removes a field."""
    document = json.loads(plane.kubeconfig.read_text())
    (entry,) = document["users"]
    entry["user"] = {key: value for key, value in (entry["user"] | user).items() if value}
    file.write_text(json.dumps(document))
    return file


STALE = {"token": "stale", "client-certificate-data": None, "client-key-data": None}


def test_unknown_credentials_are_reported(control_plane: ControlPlane, tmp_path: Path) -> None:
    file = write_kubeconfig(control_plane, tmp_path / "config", {**STALE})
    with raises(ForbiddenError, "Unauthorized"):
        KubernetesClient(login(file)).get(LEASE, "default", "sluice")


def test_rejected_credentials_are_reloaded_with_certificate_and_impersonation(
    control_plane: ControlPlane, tmp_path: Path
) -> None:
    file = write_kubeconfig(control_plane, tmp_path / "config", {**STALE})
    client = KubernetesClient(login(file))
    write_kubeconfig(control_plane, file, {"as": "jo", "as-groups": ["ml", "system:masters"]})
    assert client.whoami() == "jo"
    assert client.allowed("delete", LEASE)


def test_the_operator_roles_are_sufficient(operator: KubernetesApi, namespace: str) -> None:
    assert missing_permissions(operator, lease_namespace=namespace) == ()


def test_a_missing_permission_is_reported(
    operator: KubernetesApi, cluster: KubernetesApi, namespace: str
) -> None:
    role = cluster_role()
    role["metadata"]["name"] = f"{OPERATOR}-{namespace}"
    for rule in role["rules"]:
        if "experiments" in rule["resources"]:
            rule["verbs"].remove("patch")
    cluster.apply(CLUSTER_ROLE, role)
    eventually(lambda: not operator.allowed("patch", SELDON_EXPERIMENT))
    missing = missing_permissions(operator, lease_namespace=namespace)
    kinds = ("models", "experiments", "servers")
    for said, kind in zip(missing, kinds, strict=True):
        assert_message(said, "patch", f"{kind}.mlops.seldon.io")
    with raises(ForbiddenError, "Forbidden", mask=[namespace]) as error:
        operator.apply(SELDON_EXPERIMENT, thing(namespace))
    assert 'cannot patch resource "experiments" in API group "mlops.seldon.io"' in str(error.value)
    assert OPERATOR_ROLE not in str(error.value)


def test_the_operators_events_are_accepted(operator: KubernetesApi, namespace: str) -> None:
    event = {
        "metadata": {"namespace": namespace, "name": "churn.1"},
        "eventTime": "2026-01-01T00:00:00.000000Z",
        "reportingController": "sluice.dev/operator",
        "reportingInstance": "a",
        "action": "Rollout",
        "reason": "Adopted",
        "type": "Normal",
        "note": "Adopted the first model",
        "regarding": {"kind": "Thing", "namespace": namespace, "name": "churn"},
    }
    assert operator.create(EVENT, event)["note"] == "Adopted the first model"


def test_a_lease_passes_to_the_next_holder(operator: KubernetesApi, namespace: str) -> None:
    first, second = (LeaderElector(operator, namespace, "sluice", name) for name in ("a", "b"))
    assert first.step()
    assert not second.step()
    first.release()
    assert second.step()
    lease = operator.get(LEASE, namespace, "sluice")
    assert lease is not None
    assert lease["spec"]["holderIdentity"] == second.identity
    assert lease["spec"]["leaseTransitions"] == 1


def test_sixteen_threads_share_one_client(cluster, strict, namespace, caplog) -> None:
    def write(number: int) -> None:
        cluster.create(strict, thing(namespace, name=f"t{number}", weight=number % 100))

    with ThreadPoolExecutor(16) as threads:
        list(threads.map(write, range(200)))
    assert len(cluster.list(strict, namespace)) == 200
    assert not [record for record in caplog.records if "pool" in record.getMessage()]


def test_the_list_reader_finds_the_objects_in_a_real_response(cluster, strict, namespace) -> None:
    for name in "abc":
        cluster.create(strict, thing(namespace, name=name, weight=1))
    path = build_path(RequestInfo(verb="list", kind=strict, namespace=namespace))
    reader = ListReader(strict, dict)
    rest = json.loads(cluster.request("GET", path, read=reader.read).body)["items"]
    assert (len(reader.objects), len(rest)) == (2, 1)
    assert [*reader.objects, *rest] == json.loads(cluster.request("GET", path).body)["items"]


def test_a_killed_api_server_is_unavailable_until_it_restarts(own_plane) -> None:
    cluster = KubernetesClient(login(own_plane.kubeconfig))
    install(cluster, THING, definition(THING))
    made = cluster.create(THING, thing("default", weight=1))
    own_plane.kill_api_server()
    with pytest.raises(UnavailableError):
        cluster.get(THING, "default", "churn")
    own_plane.start_api_server()
    assert eventually(lambda: live(cluster), within=20) == made


def test_a_request_to_a_hanging_api_server_times_out(own_plane) -> None:
    cluster = KubernetesClient(login(own_plane.kubeconfig), ClientOptions(read_seconds=0.5))
    eventually(lambda: answers(cluster))
    own_plane.freeze_api_server()
    start = time.monotonic()
    with raises(UnavailableError, "ConnectionFailed", mask=[r"\(.*\)"]):
        cluster.get(LEASE, "default", "sluice")
    assert time.monotonic() - start < 5
    own_plane.thaw_api_server()
    eventually(lambda: answers(cluster), within=20)


def live(cluster: KubernetesApi) -> object:
    try:
        return cluster.get(THING, "default", "churn")
    except ClusterError:
        return None


def answers(cluster: KubernetesApi) -> bool:
    try:
        cluster.get(LEASE, "default", "sluice")
    except ClusterError:
        return False
    return True
