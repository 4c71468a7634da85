"""ValidatingAdmissionPolicies and ClusterRoles that authorize rollout actions and approvals.

The operator executes a RolloutAction with its own permissions. The API server therefore checks the
user's permission at admission, using one custom verb on ModelDeployments for each action. The same
policy checks that `spec.by` is the authenticated user. Two more policies do this for TrainingRuns
and for the actions of Incidents. A fourth admits a ModelApproval only from the person that it
names, with the verb of its role.

Source: https://kubernetes.io/docs/reference/access-authn-authz/validating-admission-policy/
"""

from sluice_core.api.approval import MAX_OVERRIDE, OVERRIDE_VERB, ApprovalRole
from sluice_core.api.crd import (
    GATE_TEMPLATE,
    GROUP,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    RESOURCES,
    ROLLOUT_ACTION,
    TRAINING_RUN,
    VERSION,
    Node,
    Resource,
)
from sluice_core.api.scalars import format_duration
from sluice_core.api.validation.monitor import ACTION_INDEXES
from sluice_core.phase import ActionVerb

_READ = ["get", "list", "watch"]
_WRITE = ["create", "delete", "deletecollection", "patch", "update"]
_CREATE = ["create", "patch"]
"""The CLI creates objects with server-side apply, which requires both verbs."""
_ROLE_KINDS = ["roles", "rolebindings", "clusterroles", "clusterrolebindings"]
_ADMISSION_KINDS = ["validatingadmissionpolicies", "validatingadmissionpolicybindings"]
_SIGNED = "object.spec.by == request.userInfo.username"
_MANUAL = "object.spec.cause == 'Manual'"
_NEW_ACTIONS_SIGNED = (
    f"{ACTION_INDEXES}.all(i, i < oldObject.spec.actions.size() || i >= object.spec.actions.size()"
    " || object.spec.actions[i].by == request.userInfo.username)"
)
_ON_TARGET = (
    f"authorizer.group('{GROUP}').resource('{MODEL_DEPLOYMENT.plural}')"
    ".namespace(request.namespace).name(object.spec.target)"
)
_APPROVAL_VERB = (
    f"(has(object.spec.role) ? 'approve-as-' + object.spec.role.lowerAscii() : '{OVERRIDE_VERB}')"
)
_CLOCK_SKEW = "5m"
"""How far a client's clock may be ahead. The operator still ends an override after its maximum."""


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
        *_policy(MODEL_APPROVAL, "CREATE", *_check_approval()),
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
        "expression": f"{_ON_TARGET}.check(object.spec.verb.lowerAscii()).allowed()",
        "messageExpression": (
            "request.userInfo.username + ' may not ' + object.spec.verb.lowerAscii() + '"
            f" {MODEL_DEPLOYMENT.plural}/' + object.spec.target + '; this requires a role with that"
            " verb, such as sluice-releaser'"
        ),
        "reason": "Forbidden",
    }


def _check_approval() -> tuple[Node, ...]:
    """Build the checks of a ModelApproval. Any Pod can use its namespace's service accounts."""
    longest = format_duration(MAX_OVERRIDE)
    return (
        {
            "expression": "!request.userInfo.username.startsWith('system:')",
            "messageExpression": (
                "request.userInfo.username + ' is a service account or system user; a person must"
                " make this decision with their own credentials'"
            ),
            "reason": "Forbidden",
        },
        _check_requester("spec.by", _SIGNED),
        {
            "expression": f"{_ON_TARGET}.check({_APPROVAL_VERB}).allowed()",
            "messageExpression": (
                f"request.userInfo.username + ' may not ' + {_APPROVAL_VERB} + '"
                f" {MODEL_DEPLOYMENT.plural}/' + object.spec.target + '; this requires a role with"
                " that verb, such as sluice-' + (has(object.spec.role) ?"
                " object.spec.role.lowerAscii() : 'emergency')"
            ),
            "reason": "Forbidden",
        },
        {  # the rules of a CRD cannot read the time
            "expression": (
                "object.spec.decision != 'Override' || timestamp(object.spec.expires) <="
                f" timestamp(object.metadata.creationTimestamp) + duration('{longest}')"
                f" + duration('{_CLOCK_SKEW}')"
            ),
            "message": f"spec.expires: an Override lasts at most {longest}; use an earlier time",
            "reason": "Invalid",
        },
    )


def build_roles() -> tuple[Node, ...]:
    """Return the roles for users. Only viewer and editor aggregate, to view and edit.

    No role may write a GovernancePolicy, or change or delete a ModelApproval. The subresources
    `audit` and `reviews` exist only in RBAC: the console checks them before it reads the ledger.
    """
    deciders = {role.lower(): role.verb for role in ApprovalRole} | {"emergency": OVERRIDE_VERB}
    everything = [resource.plural for resource in RESOURCES]
    return (
        _role("sluice-viewer", "view", _rule(everything, _READ)),
        _role(
            "sluice-editor",
            "edit",
            _rule(
                [MODEL_DEPLOYMENT.plural, GATE_TEMPLATE.plural, MODEL_ATTESTATION.plural], _WRITE
            ),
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
        *(
            _role(
                f"sluice-{name}",
                "",
                _rule(everything, _READ),
                _rule([MODEL_APPROVAL.plural, MODEL_ATTESTATION.plural], ["create"]),
                _rule([MODEL_DEPLOYMENT.plural], [verb]),
            )
            for name, verb in deciders.items()
        ),
        _role(
            "sluice-auditor",
            "",
            _rule(everything, _READ),
            _rule([f"{MODEL_DEPLOYMENT.plural}/audit"], ["get"]),
            _rule(_ROLE_KINDS, _READ, "rbac.authorization.k8s.io"),
            _rule(_ADMISSION_KINDS, _READ, "admissionregistration.k8s.io"),
        ),
        _role(
            "sluice-reviewer",
            "",
            _rule(everything, _READ),
            _rule([f"{MODEL_DEPLOYMENT.plural}/reviews"], ["create", "get"]),
        ),
    )


def _rule(resources: list[str], verbs: list[str], group: str = GROUP) -> Node:
    return {"apiGroups": [group], "resources": resources, "verbs": verbs}


def _role(name: str, part_of: str, *rules: Node) -> Node:
    label = f"rbac.authorization.k8s.io/aggregate-to-{part_of}"
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": name} | ({"labels": {label: "true"}} if part_of else {}),
        "rules": list(rules),
    }
