"""Who may approve: the admission policy, the roles, backups and the doctor on a real API server."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import pytest
import sluice
import yaml
from sluice.services.approvals import requests
from sluice.services.approvals.attestations import submit_to
from sluice.services.backup.cluster import APPROVALS_KEPT
from sluice.services.doctor.diagnosis import diagnose
from sluice.services.doctor.group import Group
from sluice.services.doctor.result import CheckStatus
from sluice.services.doctor.suggested_commands import SuggestedCommands
from sluice.services.installation.target import Target
from sluice_base.text import Text
from sluice_core.api.attestation import AttestationSpec
from support.admission.objects import (
    DIGEST,
    POLICY_DIGEST,
    Document,
    approval,
    attestation,
    deployment,
    policy,
)
from support.cli.command_line import sluice as run_sluice
from support.cli.printed import assert_code
from support.cli.real_commands import fault_of
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.control_plane_namespace import MERGE
from support.kube.sluice_kinds import MANIFESTS, Admission, install_kinds, policy_in_force, resource
from support.messages import assert_message

PAGE = MANIFESTS.parent / "docs" / "reference" / "governance.md"
NAMESPACE, RBAC = "who-may-approve", "rbac.authorization.k8s.io"
APPROVALS, POLICIES, EVIDENCE = "modelapprovals", "governancepolicies", "modelattestations"
ROLES = ("editor", "releaser", "owner", "validator", "tester", "auditor", "emergency")
ROBOT = f"system:serviceaccount:{NAMESPACE}:ci"
USERS = {
    **{role: f"{role}@example.com" for role in ROLES},
    "service account": ROBOT,
    "administrator": "admin",
}


def override(hours: float, by: str) -> Document:
    end = datetime.now(UTC) + timedelta(hours=hours)
    return approval(decision="Override", role=None, by=by, expires=end.isoformat())


def bind(client: httpx.Client, namespace: str, user: str, role: str) -> None:
    """Bind a ClusterRole in a namespace, or everywhere if that is empty."""
    binding = {
        "metadata": {"generateName": "governance-", "labels": {"test": NAMESPACE}},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": user}],
    }
    place = f"namespaces/{namespace}/rolebindings" if namespace else "clusterrolebindings"
    client.post(f"/apis/{RBAC}/v1/{place}", json=binding).raise_for_status()


@pytest.fixture(scope="module")
def plane(control_plane: ControlPlane) -> Iterator[ControlPlane]:
    """Each user has one role in all namespaces. The service account has every role."""
    install_kinds(control_plane)
    with policy_in_force(control_plane), control_plane.client() as admin:
        admin.post("/api/v1/namespaces", json={"metadata": {"name": NAMESPACE}})
        for role in ROLES:
            bind(admin, "", USERS[role], f"sluice-{role}")
            bind(admin, "", ROBOT, f"sluice-{role}")
        eventually(lambda: Admission(admin, NAMESPACE).says(approval(by="x"), APPROVALS), within=30)
        for plural, body in {
            APPROVALS: approval("stored", decision="Reject"),
            POLICIES: policy("stored", namespaces=["none"]),
            "modeldeployments": deployment(),
        }.items():
            assert Admission(admin, NAMESPACE).creates(body, plural)
        yield control_plane
        admin.delete(resource("", POLICIES))
        admin.delete(resource(NAMESPACE))
        selector = {"labelSelector": f"test={NAMESPACE}"}
        admin.delete(f"/apis/{RBAC}/v1/clusterrolebindings", params=selector)


def list_requests(user: str) -> dict[str, tuple[str, str, Document | None]]:
    def create(plural: str, body: Document) -> tuple[str, str, Document]:
        return "POST", resource(NAMESPACE, plural), body

    def change(plural: str, name: str, **spec: object) -> tuple[str, str, Document]:
        return "PATCH", resource(NAMESPACE, plural, name), {"spec": spec}

    return {
        "Change a ModelDeployment": change("modeldeployments", "churn", suspend=True),
        "Attach evidence": create(EVIDENCE, attestation()),
        "Read approvals": ("GET", resource(NAMESPACE, APPROVALS), None),
        **{
            f"Decide as {role}": create(APPROVALS, approval(role=role, by=user))
            for role in ("Owner", "Validator", "Tester")
        },
        "Override for 24 hours": create(APPROVALS, override(24.05, user)),  # by a fast clock
        "Override for 25 hours": create(APPROVALS, override(25, user)),
        "Decide under another name": create(APPROVALS, approval(by="other@example.com")),
        "Edit a decision": change(APPROVALS, "stored", decision="Approve"),
        "Delete a decision": ("DELETE", resource(NAMESPACE, APPROVALS, "stored"), None),
        "Change a GovernancePolicy": change(POLICIES, "stored", namespaces=["other"]),
        "Read role bindings": ("GET", f"/apis/{RBAC}/v1/namespaces/{NAMESPACE}/rolebindings", None),
    }


def ask(client: httpx.Client, method: str, path: str, body: Document | None) -> str:
    headers = MERGE if method == "PATCH" else {}
    params = {} if method == "GET" else {"dryRun": "All"}
    response = client.request(method, path, json=body, headers=headers, params=params)
    is_refused = response.status_code == httpx.codes.FORBIDDEN or any(
        words in response.text for words in ("is immutable", "lasts at most 24h")
    )
    assert response.is_success or is_refused, response.text
    return "yes" if response.is_success else "no"


def test_the_documented_table_of_roles_is_what_the_api_server_answers(plane) -> None:
    logins = {user: plane.kubeconfig_for(user) for user in USERS.values() if user != "admin"}

    def compare() -> bool:
        rows: dict[str, list[str]] = {}
        for user in USERS.values():
            with plane.client(logins.get(user)) as client:
                for title, request in list_requests(user).items():
                    rows.setdefault(title, [title]).append(ask(client, *request))
        lines = (["Request", *USERS], ["---"] * (len(USERS) + 1), *rows.values())
        table = "".join(f"| {' | '.join(cells)} |\n" for cells in lines)
        assert f"\n{table}\n" in PAGE.read_text(), table
        return True

    eventually(compare, within=30, every=1)


@pytest.mark.parametrize(
    ("user", "spec", "words"),
    [
        (
            USERS["owner"],
            {},
            ("approve-as-validator", "modeldeployments/churn", "sluice-validator"),
        ),
        (USERS["owner"], {"decision": "Revoke", "role": None}, ("breakglass", "sluice-emergency")),
        (USERS["validator"], {"by": "Validator@example.com"}, ("spec.by", USERS["validator"])),
        (ROBOT, {}, (ROBOT, "service account")),
    ],
    ids=["role", "emergency", "name", "robot"],
)
def test_a_denial_names_its_cause(plane, user, spec, words) -> None:
    with plane.client(plane.kubeconfig_for(user)) as client:
        body, admission = approval(**{"by": user} | spec), Admission(client, NAMESPACE)
        told = eventually(
            lambda: admission.says(body, APPROVALS).partition("denied request: ")[2], within=30
        )
    assert_message(told, *words)


def test_the_command_records_the_authenticated_user_of_a_namespace(
    plane, namespace, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setattr(requests, "ANSWER_SECONDS", 0)  # no operator is running
    user, body = "local-validator@example.com", deployment(model={"uri": "file:///none"})
    body["spec"]["model"]["digest"] = DIGEST
    governance = {"policy": "production", "digest": DIGEST, "policyDigest": POLICY_DIGEST}
    status = {"status": {"observedGeneration": 1, "governance": governance}}
    with plane.client() as admin:
        bind(admin, namespace, user, "sluice-validator")
        assert Admission(admin, namespace).creates(body)
        path = resource(namespace, "modeldeployments", "churn/status")
        admin.patch(path, json=status, headers=MERGE).raise_for_status()
    where = ("--reason", "reviewed", "--yes", "-n", namespace, "--kubeconfig")
    login = plane.kubeconfig_for(user)

    def run(*words: str):
        return run_sluice(tmp_path, *words, *where, login)

    eventually(lambda: run("approve", "churn", "--role", "validator").returncode == 0, within=30)
    assert_code(
        run("approve", "churn", "--role", "owner").stderr, "AdmissionDenied", "sluice-owner"
    )
    assert_code(
        run("override", "churn", "--expires", "24h").stderr, "AdmissionDenied", "breakglass"
    )
    named = run("reject", "churn", "--role", "validator", "--as", "other@example.com")
    assert_code(named.stderr, "ConflictingArguments", "--as")
    client = sluice.Client(kubeconfig=login, namespace=namespace)
    with pytest.warns(sluice.errors.SluiceWarning, match="cannot attach"):  # there is no registry
        (decision,) = client.approval_request("churn").decisions
    assert (decision.by, decision.policy_digest) == (user, POLICY_DIGEST)


def test_an_approver_can_submit_evidence_without_the_permission_to_patch(plane, namespace) -> None:
    target = Target(kubeconfig=plane.kubeconfig_for(USERS["validator"]), namespace=namespace)
    specs = [AttestationSpec.model_validate(attestation()["spec"])]
    (name,) = submit_to(target, specs)
    assert submit_to(target, specs) == [name]
    with plane.client() as admin:
        assert admin.get(resource(namespace, EVIDENCE, name)).is_success


@pytest.mark.filterwarnings("ignore::sluice.errors.SluiceWarning")  # Sluice is not installed
def test_apply_stores_governance_objects_and_refuses_to_change_a_record(plane, namespace) -> None:
    client = sluice.Client(kubeconfig=plane.kubeconfig, namespace=namespace)
    large = attestation(content="x" * 300_000)  # too large for the last-applied annotation
    for _ in range(2):
        client.apply([policy("applied", namespaces=["none"]), large, approval()])
    with pytest.raises(sluice.SluiceError) as error:
        client.apply(approval(reason="another"))
    assert error.value.code == "ImmutableObject"
    for name in ("governancepolicy/applied", "modelattestation/evidence", "modelapproval/decision"):
        client.delete(name)


def test_a_restore_requires_the_policy_and_leaves_approvals_in_the_backup(
    plane, namespace, tmp_path: Path
) -> None:
    governing = policy("restored", namespaces=[namespace])
    objects = yaml.safe_dump_all([governing, attestation(), approval(), deployment()])
    assert plane.kubectl("apply", "-n", namespace, "-f", "-", stdin=objects).returncode == 0
    skip = ("--skip", "ledger", "--skip", "mlflow", "--skip", "buckets", "--kubeconfig")
    made = run_sluice(
        tmp_path, "backup", "create", tmp_path, "-n", namespace, *skip, plane.kubeconfig
    )
    assert made.returncode == 0, made.stderr
    assert plane.kubectl("delete", "-n", namespace, "-f", "-", stdin=objects).returncode == 0
    restore = ("backup", "restore", tmp_path, "latest", *skip)

    refused = run_sluice(tmp_path, *restore, plane.kubeconfig_for(USERS["auditor"]))
    assert_code(refused.stderr, "PolicyMissing", namespace, "restored")

    done = run_sluice(tmp_path, *restore, plane.kubeconfig)
    assert Text(APPROVALS_KEPT, 1) in " ".join(done.stderr.split())
    with plane.client() as admin:
        assert admin.get(resource(namespace, EVIDENCE, "evidence")).is_success
        assert admin.get(resource(namespace, APPROVALS)).json()["items"] == []
        assert admin.delete(resource("", POLICIES, "restored")).is_success


def test_the_doctor_reports_conflicts_missing_keys_and_a_missing_admission_policy(
    plane, namespace
) -> None:
    commands = SuggestedCommands(namespace=namespace, release="sluice", kubeconfig=plane.kubeconfig)

    def list_findings() -> dict[str, CheckStatus]:
        found = list(diagnose(commands, [Group.GOVERNANCE]))
        assert not any(fault_of(one.next_command) for one in found if one.next_command)
        return {one.object: one.status for one in found if one.status is not CheckStatus.OK}

    binding = "validatingadmissionpolicybinding modelapprovals.sluice.dev"
    with plane.client() as admin:
        admission = Admission(admin, namespace)
        assert list_findings() == {}
        assert admission.creates(policy("a", namespaces=[namespace], minimumClass="High"), POLICIES)
        assert list_findings() == {"governancepolicy a": CheckStatus.WARNING}
        assert admission.creates(policy("b", namespaces=[f"{namespace}*"]), POLICIES)
        assert plane.kubectl("delete", *binding.split()).returncode == 0
        try:
            failures = ("governancepolicy a", "governancepolicy b", binding)
            assert list_findings() == dict.fromkeys(failures, CheckStatus.FAILURE)
        finally:
            plane.kubectl("apply", "--server-side", "-f", str(MANIFESTS / "policy"))
            for name in "ab":
                admin.delete(resource("", POLICIES, name))
            eventually(lambda: admission.says(approval(by="x"), APPROVALS), within=30)
