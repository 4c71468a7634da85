"""Parses and verifies the cached GovernancePolicies, ModelApprovals and ModelAttestations."""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from typing import Any, TypeVar

from pydantic import ValidationError
from sluice_core.api.approval import ModelApproval
from sluice_core.api.attestation import AttestationSpec
from sluice_core.api.governance import GovernancePolicy
from sluice_core.governance import PackageEvidence, UnreadablePolicy
from sluice_core.governance.assessment import Policy, select_policies
from sluice_kube.resources import (
    GOVERNANCE_POLICY,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    Object,
    name_of,
    namespace_of,
)

from sluice_operator.controller.workqueue import Key
from sluice_operator.kube.cache import ObjectCache

GOVERNANCE_KINDS = (GOVERNANCE_POLICY, MODEL_APPROVAL, MODEL_ATTESTATION)
MAX_REMEMBERED = 20_000
"""The number of parsed objects and verified digests at which all are forgotten."""
VERIFY_SECONDS = 60
"""How long verified evidence is reused, and so how late the expiry of a key can take effect."""

_NAMESPACE_PATHS = (("spec",), ("spec", "namespaces"))
_T = TypeVar("_T")


class GovernanceObjects:
    """Reads the cache. Each version of an object is parsed once."""

    def __init__(self, store: ObjectCache) -> None:
        self._store = store
        self._results: dict[object, tuple[object, Any]] = {}

    def list_policies(self, key: Key) -> tuple[Policy, ...]:
        """Return the policies of a deployment. If anything is unreadable, so is the policy."""
        if problem := self._store.find_problem(GOVERNANCE_POLICY, ""):
            return (UnreadablePolicy(name="", problem=problem),)
        parsed = (self._parse(one, _parse_policy) for one in self._store.all(GOVERNANCE_POLICY))
        policies = select_policies(parsed, key[0])
        if policies and (problem := next(self._list_problems(key), "")):
            return (UnreadablePolicy(name="", problem=problem),)
        return policies

    def list_approvals(self, key: Key) -> tuple[Object, ...]:
        """Return the ModelApprovals of a deployment."""
        return self._store.owned(MODEL_APPROVAL, *key)

    def parse_approval(self, body: Object) -> ModelApproval | None:
        """Parse a cached ModelApproval, or return None if it is invalid."""
        return self._parse(body, parse_approval)

    def verify(
        self,
        namespace: str,
        digest: str,
        policies: Sequence[Policy],
        now: datetime,
        *,
        replaces: bool,
    ) -> PackageEvidence:
        """Return what the attestations of a namespace prove about a digest."""
        bodies = [
            one
            for one in self._store.all(MODEL_ATTESTATION)
            if namespace_of(one) == namespace and _get_spec(one).get("digest") == digest
        ]
        if not bodies:
            return PackageEvidence()
        readable = (one for one in policies if isinstance(one, GovernancePolicy))
        keys = tuple(key for one in readable for key in one.spec.keys)

        def verify() -> PackageEvidence:
            from sluice_core.governance.evidence import verify_attestations  # noqa: PLC0415 - slow to import

            specs = filter(None, map(_parse_attestation, bodies))
            return verify_attestations(specs, digest, keys, now, replaces=replaces)

        version = keys, tuple(map(_get_version, bodies)), now.timestamp() // VERIFY_SECONDS
        return self._remember((namespace, digest, replaces), version, verify)

    def _list_problems(self, key: Key) -> Iterator[str]:
        """Yield why a decision or an attestation may be missing."""
        for kind in (MODEL_APPROVAL, MODEL_ATTESTATION):
            if problem := self._store.find_problem(kind, key[0]):
                yield problem
        for body in self.list_approvals(key):
            if self.parse_approval(body) is None:
                yield f"the ModelApproval {name_of(body)} is invalid; delete it"

    def _parse(self, body: Object, parse: Callable[[Object], _T]) -> _T:
        identity = parse, namespace_of(body), name_of(body)
        return self._remember(identity, _get_version(body), lambda: parse(body))

    def _remember(self, identity: object, version: object, compute: Callable[[], _T]) -> _T:
        held = self._results.get(identity)
        if held is None or held[0] != version:
            if len(self._results) >= MAX_REMEMBERED:
                self._results = {}
            held = self._results[identity] = version, compute()
        result: _T = held[1]
        return result


def get_target(approval: Object) -> str:
    """Return the name of the deployment that a ModelApproval is about."""
    return str(_get_spec(approval).get("target", ""))


def parse_approval(body: Object) -> ModelApproval | None:
    """Parse a ModelApproval, or return None if it is invalid."""
    try:
        approval = ModelApproval.model_validate(body)
        created = approval.created_at
    except (ValueError, TypeError):
        return None
    return approval if created and created.tzinfo else None


def _parse_policy(body: Object) -> Policy:
    try:
        return GovernancePolicy.model_validate(body)
    except ValidationError as error:
        first = error.errors()[0]
        field = ".".join(map(str, first["loc"]))
        problem = f"the GovernancePolicy {name_of(body)} is invalid: {field}: {first['msg']}"
        has_namespaces = all(one["loc"][:2] not in _NAMESPACE_PATHS for one in error.errors())
        patterns = tuple(body["spec"]["namespaces"]) if has_namespaces else ("*",)
        return UnreadablePolicy(name=name_of(body), problem=problem, namespaces=patterns)


def _parse_attestation(body: Object) -> AttestationSpec | None:
    try:
        return AttestationSpec.model_validate(body["spec"])
    except ValidationError:
        return None


def _get_spec(body: Object) -> Object:
    spec = body.get("spec")
    return spec if isinstance(spec, dict) else {}


def _get_version(body: Object) -> tuple[str, str]:
    return body["metadata"]["uid"], body["metadata"]["resourceVersion"]
