"""Authorization of rollout actions: the admission policy and the roles on a real API server."""

from collections.abc import Callable, Iterator

import httpx
import pytest
from sluice_core.api.access_policy import get_rbac_verb
from sluice_core.api.validation.validate import RULES
from sluice_core.types import ActionVerb
from sluice_kube.client import KubernetesClient
from sluice_kube.login import login
from sluice_kube.resources import ROLLOUT_ACTION, TRAINING_RUN
from support.admission.objects import action, incident, training_run
from support.eventually import eventually
from support.kube.control_plane import ControlPlane
from support.kube.sluice_kinds import Admission, install_kinds, policy_in_force, resource
from support.messages import assert_message

Asks = Callable[..., str]


@pytest.fixture(scope="module")
def guarded(control_plane: ControlPlane) -> Iterator[ControlPlane]:
    """A control plane that enforces the policy."""
    install_kinds(control_plane)
    with policy_in_force(control_plane), control_plane.client() as client:
        admission = Admission(client, "default")
        lie = action("Pause", by="somebody-else")
        eventually(lambda: admission.says(lie, "rolloutactions"), within=30)
        yield control_plane


def grant(plane: ControlPlane, namespace: str, user: str, *rules: dict[str, list[str]]) -> None:
    """Grant a role to one user in one namespace."""
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": f"role-{user}"}}
    path = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}"
    given = [{"apiGroups": ["sluice.dev"]} | rule for rule in rules]
    bind(plane, namespace, user, {"kind": "Role", "name": f"role-{user}"})
    with plane.client() as client:
        client.post(f"{path}/roles", json=role | {"kind": "Role", "rules": given})


def bind(plane: ControlPlane, namespace: str, user: str, role: dict[str, str]) -> None:
    group = "rbac.authorization.k8s.io"
    binding = {
        "apiVersion": f"{group}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": f"bind-{user}"},
        "roleRef": {"apiGroup": group} | role,
        "subjects": [{"kind": "User", "name": user, "apiGroup": group}],
    }
    with plane.client() as client:
        answer = client.post(f"/apis/{group}/v1/namespaces/{namespace}/rolebindings", json=binding)
        assert answer.status_code == httpx.codes.CREATED, answer.text


def parse_denial(answer: str) -> str:
    """Return the message of the admission policy that denied a request, or an empty string."""
    return answer.partition("denied request: ")[2]


CREATE = {"resources": ["rolloutactions"], "verbs": ["create"]}


@pytest.fixture
def asked_by(guarded: ControlPlane, namespace: str) -> Asks:
    """A function that returns the API server's response to a user's action."""

    def says(user: str, verb: str, by: str = "") -> str:
        with guarded.client(guarded.kubeconfig_for(user)) as client:
            asking = action(verb, by=by or user)
            return Admission(client, namespace).says(asking, "rolloutactions")

    return says


@pytest.mark.parametrize("verb", list(ActionVerb))
def test_a_user_with_the_verb_may_request_the_action(verb, guarded, namespace, asked_by) -> None:
    mine = {"resources": ["modeldeployments"], "verbs": [get_rbac_verb(verb)]}
    grant(guarded, namespace, "ann", CREATE, mine)
    eventually(lambda: asked_by("ann", verb) == "", within=20)


@pytest.mark.parametrize("verb", list(ActionVerb))
def test_a_denial_names_the_missing_verb(verb, guarded, namespace, asked_by) -> None:
    others = [get_rbac_verb(other) for other in ActionVerb if other is not verb]
    grant(guarded, namespace, "bob", CREATE, {"resources": ["modeldeployments"], "verbs": others})
    told = eventually(lambda: parse_denial(asked_by("bob", verb)), within=20)
    assert_message(told, "bob", get_rbac_verb(verb), "modeldeployments/churn")


def test_a_permission_can_be_limited_to_one_deployment(guarded, namespace, asked_by) -> None:
    only = {"resources": ["modeldeployments"], "verbs": ["abort"], "resourceNames": ["other"]}
    grant(guarded, namespace, "cyd", CREATE, only)
    told = eventually(lambda: parse_denial(asked_by("cyd", "Abort")))
    assert_message(told, "cyd", "abort", "modeldeployments/churn")


def test_a_user_cannot_sign_with_the_name_of_another(guarded, namespace, asked_by) -> None:
    mine = {"resources": ["modeldeployments"], "verbs": ["promote"]}
    grant(guarded, namespace, "dan", CREATE, mine)
    eventually(lambda: asked_by("dan", "Promote") == "", within=20)
    told = asked_by("dan", "Promote", by="ann")
    assert_message(parse_denial(told), "spec.by", "dan")


def test_the_administrator_cannot_sign_as_another_user_either(guarded, namespace) -> None:
    with guarded.client() as client:
        admission = Admission(client, namespace)
        assert admission.says(action("Undo", by="admin"), "rolloutactions") == ""
        told = admission.says(action("Undo", by="ann"), "rolloutactions")
        assert_message(parse_denial(told), "spec.by", "admin")


def test_a_releaser_may_request_any_action_but_not_create_a_deployment(
    guarded, namespace, asked_by
) -> None:
    bind(guarded, namespace, "eve", {"kind": "ClusterRole", "name": "sluice-releaser"})
    for verb in ActionVerb:
        eventually(lambda asked=verb: asked_by("eve", asked) == "", within=20)
    with guarded.client(guarded.kubeconfig_for("eve")) as client:
        answer = client.post(resource(namespace), json={})
    assert answer.status_code == httpx.codes.FORBIDDEN


def test_the_status_of_an_action_can_be_written_regardless_of_its_requester(
    guarded, namespace
) -> None:
    with guarded.client() as client:
        asked = client.post(resource(namespace, "rolloutactions"), json=action("Pause"))
        assert asked.status_code == httpx.codes.CREATED, asked.text
        answer = client.patch(
            resource(namespace, "rolloutactions", "ask") + "/status",
            json={"status": {"state": "Done", "message": "Paused"}},
            headers={"content-type": "application/merge-patch+json"},
        )
    assert answer.json()["status"]["state"] == "Done"


@pytest.fixture
def releaser(guarded: ControlPlane, namespace: str, asked_by: Asks) -> Iterator[Admission]:
    """Admission requests as eve, who has the sluice-releaser role."""
    bind(guarded, namespace, "eve", {"kind": "ClusterRole", "name": "sluice-releaser"})
    eventually(lambda: asked_by("eve", "Pause") == "", within=20)
    with guarded.client(guarded.kubeconfig_for("eve")) as client:
        yield Admission(client, namespace)


@pytest.mark.usefixtures("releaser")
def test_a_releaser_may_create_actions_and_training_runs_with_the_client(
    guarded, namespace
) -> None:
    client = KubernetesClient(login(guarded.kubeconfig_for("eve")))
    asked = {ROLLOUT_ACTION: action("Pause", by="eve"), TRAINING_RUN: training_run(by="eve")}
    for kind, body in asked.items():
        body["metadata"]["namespace"] = namespace
        assert client.create(kind, body)["spec"]["by"] == "eve"


def test_a_releaser_appends_to_an_incident_only_under_their_own_name(
    guarded, namespace, releaser
) -> None:
    with guarded.client() as client:
        assert Admission(client, namespace).creates(incident("ann"), "incidents")

    def says(*signers: str) -> str:
        return releaser.says_to_edit(incident(*signers), "incidents", "churn-1")

    told = eventually(lambda: parse_denial(says("ann", "ann", "eve")), within=20)
    assert_message(told, "spec.actions[].by", "eve")
    assert says("ann", "eve") == ""
    append_only = next(rule for rule in RULES if rule.name == "incident-actions-only-grow").message
    assert append_only in says()
    without = {"spec": {"actions": None}}
    assert append_only in releaser.says_to_edit(without, "incidents", "churn-1")


def test_a_training_run_must_name_its_requester(guarded, namespace, releaser) -> None:
    plural = "trainingruns"
    told = eventually(
        lambda: parse_denial(releaser.says(training_run(by="ann"), plural)), within=20
    )
    assert_message(told, "spec.by", "eve")
    assert parse_denial(releaser.says(training_run(), plural)) == told
    told = releaser.says(training_run(cause="Drift"), plural)
    assert_message(parse_denial(told), "spec.cause", "Manual")
    with guarded.client() as may_write_status:
        assert (
            Admission(may_write_status, namespace).says(training_run(cause="Drift"), plural) == ""
        )
