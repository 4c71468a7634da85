"""ValidatingAdmissionPolicies and ClusterRoles that authorize rollout actions.

The operator executes a RolloutAction with its own permissions. The API server therefore checks the
user's permission at admission, using one custom verb on ModelDeployments for each action. The same
policy checks that `spec.by` is the authenticated user. Two more policies do this for TrainingRuns
and for the actions of Incidents.

Source: https://kubernetes.io/docs/reference/access-authn-authz/validating-admission-policy/
"""

from sluice_core.api.crd import (
    GATE_TEMPLATE,
    GROUP,
    INCIDENT,
    MODEL_DEPLOYMENT,
    RESOURCES,
    ROLLOUT_ACTION,
    TRAINING_RUN,
    VERSION,
    Resource,
)
from sluice_core.api.schema import Node
from sluice_core.api.validation.monitor import ACTION_INDEXES
from sluice_core.types import ActionVerb

_READ = ["get", "list", "watch"]
_WRITE = ["create", "delete", "deletecollection", "patch", "update"]
_CREATE = ["create", "patch"]
"""The CLI creates objects with server-side apply, which requires both verbs."""
_SIGNED = "object.spec.by == request.userInfo.username"
_MANUAL = "object.spec.cause == 'Manual'"
_NEW_ACTIONS_SIGNED = (
    f"{ACTION_INDEXES}.all(i, i < oldObject.spec.actions.size() || i >= object.spec.actions.size()"
    " || object.spec.actions[i].by == request.userInfo.username)"
)
_MAY = (
    f"authorizer.group('{GROUP}').resource('{MODEL_DEPLOYMENT.plural}')"
    ".namespace(request.namespace).name(object.spec.target)"
    ".check(object.spec.verb.lowerAscii()).allowed()"
)


def get_rbac_verb(verb: ActionVerb) -> str:
    """Return the RBAC verb that a user needs on the ModelDeployment."""
    return verb.value.lower()


def build_policy() -> tuple[Node, ...]:
    """Return the admission policies, each with a cluster-wide binding."""
    by_hand = _check_requester("spec.by", f"!({_MANUAL}) || {_SIGNED}")
    return (
        *_policy(
            ROLLOUT_ACTION, "CREATE", _check_requester("spec.by", _SIGNED), _check_permission()
        ),
        *_policy(INCIDENT, "UPDATE", _check_requester("spec.actions[].by", _NEW_ACTIONS_SIGNED)),
        *_policy(TRAINING_RUN, "CREATE", by_hand, _check_cause()),
    )


def _policy(resource: Resource, operation: str, *validations: Node) -> tuple[Node, ...]:
    name = f"{resource.plural}.{GROUP}"
    return (
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingAdmissionPolicy",
            "metadata": {"name": name},
            "spec": {
                "failurePolicy": "Fail",
                "matchConstraints": {
                    "resourceRules": [
                        {
                            "apiGroups": [GROUP],
                            "apiVersions": [VERSION],
                            "operations": [operation],
                            "resources": [resource.plural],
                        }
                    ]
                },
                "validations": list(validations),
            },
        },
        {
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingAdmissionPolicyBinding",
            "metadata": {"name": name},
            "spec": {"policyName": name, "validationActions": ["Deny"]},
        },
    )


def _check_requester(field: str, expression: str) -> Node:
    return {
        "expression": expression,
        "messageExpression": (
            f"'{field}: must be your user name; you are authenticated as ' +"
            " request.userInfo.username"
        ),
        "reason": "Forbidden",
    }


def _check_cause() -> Node:
    """Build the check of `spec.cause`. Permission to write the status identifies the monitor."""
    return {
        "expression": f"{_MANUAL} || (object.spec.by == '' && authorizer.group('{GROUP}')"
        f".resource('{TRAINING_RUN.plural}').subresource('status').namespace(request.namespace)"
        ".check('update').allowed())",
        "message": "spec.cause: only the monitor may set other causes; use Manual",
        "reason": "Forbidden",
    }


def _check_permission() -> Node:
    return {
        "expression": _MAY,
        "messageExpression": (
            "request.userInfo.username + ' may not ' + object.spec.verb.lowerAscii() + '"
            f" {MODEL_DEPLOYMENT.plural}/' + object.spec.target + '; this requires a role with that"
            " verb, such as sluice-releaser'"
        ),
        "reason": "Forbidden",
    }


def build_roles() -> tuple[Node, ...]:
    """Return the viewer, editor and releaser roles. The first two aggregate to view and edit."""
    everything = [resource.plural for resource in RESOURCES]
    return (
        _role("sluice-viewer", "view", _rule(everything, _READ)),
        _role(
            "sluice-editor",
            "edit",
            _rule([MODEL_DEPLOYMENT.plural, GATE_TEMPLATE.plural], _WRITE),
        ),
        _role(
            "sluice-releaser",
            "",
            _rule(everything, _READ),
            _rule([ROLLOUT_ACTION.plural], _CREATE),
            _rule([TRAINING_RUN.plural], [*_CREATE, "delete"]),
            _rule([INCIDENT.plural], ["patch", "update"]),
            _rule([MODEL_DEPLOYMENT.plural], sorted(get_rbac_verb(verb) for verb in ActionVerb)),
        ),
    )


def _rule(resources: list[str], verbs: list[str]) -> Node:
    return {"apiGroups": [GROUP], "resources": resources, "verbs": verbs}


def _role(name: str, part_of: str, *rules: Node) -> Node:
    label = f"rbac.authorization.k8s.io/aggregate-to-{part_of}"
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": name} | ({"labels": {label: "true"}} if part_of else {}),
        "rules": list(rules),
    }
