"""Builds the access policy from `spec.access` and a token file. Invalid parts fail closed."""

import json
from collections.abc import Callable
from dataclasses import dataclass, replace

from pydantic import ValidationError
from sluice_core.api.access import Access, Oidc, RateLimits
from sluice_core.api.validation.access import validate_access
from sluice_core.errors import SpecError
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Object, name_of

from sluice_operator.gateway.issuers import is_public
from sluice_operator.gateway.jwks import normalize_ca_bundle, normalize_jwks
from sluice_operator.gateway.token_file import TokenRecord, parse_tokens
from sluice_operator.rollout.conditions import Condition

ACCESS_ENFORCED = "AccessEnforced"
ReadTokens = Callable[[str, str], bytes]
"""Reads a token file by Secret name and key, or raises a `SluiceError` with the reason."""
NONE_ACCEPTED = "No API token is accepted"
ADDRESS_CLAIMS = frozenset({"email", "upn"})
"""Claims with an email address, whose letter case is ignored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AccessPolicy:
    """Validated access settings that Envoy always accepts. The defaults allow no client."""

    anonymous: bool = False
    tokens: tuple[TokenRecord, ...] = ()
    oidc: Oidc | None = None
    allowed_clients: tuple[str, ...] | None = None
    limits: RateLimits | None = None
    problems: tuple[str, ...] = ()
    """Why fewer clients are allowed than the spec intends."""


UNDECLARED = AccessPolicy(
    allowed_clients=(),
    problems=(
        (
            "All requests are rejected, because the gateway listens on a non-loopback address and"
            " spec.access is not set; set `access: {tokens: {}}`, or `access: {anonymous: true}` to"
            " allow all clients"
        ),
    ),
)


def resolve_policy(
    body: Object, spec_access: Access | None, read_tokens: ReadTokens, *, exposed: bool = False
) -> AccessPolicy | None:
    """Return the policy to enforce for a ModelDeployment, or None if it is open. Never raises.

    Args:
        body: The object. Its access settings apply even if a missing template freezes the rest of
            the spec.
        spec_access: The access settings of the effective spec, used if the object has none.
        read_tokens: Reads token files.
        exposed: Whether a deployment must explicitly allow anonymous access.
    """
    try:
        access = _parse_access(body) or spec_access
    except SpecError as error:
        return AccessPolicy(allowed_clients=(), problems=(f"All requests are rejected: {error}",))
    if access is None:
        return UNDECLARED if exposed else None
    policy = AccessPolicy(
        anonymous=access.anonymous, allowed_clients=access.allowed_clients, limits=access.limits
    )
    if access.oidc and access.oidc.client_claim in ADDRESS_CLAIMS:
        policy = _lower_addresses(policy)
    if access.tokens:
        tokens, problem = _load_tokens(read_tokens, *access.tokens.locate(name_of(body)))
        policy = replace(policy, tokens=tokens, problems=(problem,) if problem else ())
    try:
        return replace(policy, oidc=normalize_oidc(access.oidc) if access.oidc else None)
    except SpecError as error:
        return replace(policy, problems=(*policy.problems, f"No JWT is accepted: {error}"))


def normalize_oidc(oidc: Oidc) -> Oidc:
    """Return the OIDC settings with keys and certificates normalized for Envoy.

    Raises:
        SpecError: The keys or certificates are invalid.
    """
    jwks = oidc.jwks and normalize_jwks(oidc.jwks)
    ca_bundle = oidc.ca_bundle and normalize_ca_bundle(oidc.ca_bundle)
    return oidc.model_copy(update={"jwks": jwks, "ca_bundle": ca_bundle})


def build_access_conditions(policy: AccessPolicy | None) -> tuple[Condition, ...]:
    """Return the `AccessEnforced` condition, or none for a deployment without access control."""
    if policy is None:
        return ()
    if policy.problems:
        message = ". ".join(policy.problems)
        return (Condition(type=ACCESS_ENFORCED, status=False, reason="Closed", message=message),)
    count = len(policy.tokens)
    accepted = (
        "requests without a token" if policy.anonymous else "",
        f"{count} API token{'s' * (count > 1)}" if count else "",
        f"tokens issued by {policy.oidc.issuer}" if policy.oidc else "",
    )
    message = f"The gateway accepts {' and '.join(filter(None, accepted))}"
    if policy.oidc and is_public(policy.oidc.issuer) and policy.allowed_clients is None:
        message += ". Anyone can get such a token for any audience; set allowedClients"
    return (Condition(type=ACCESS_ENFORCED, status=True, reason="Enforced", message=message),)


def lower_address(name: str) -> str:
    """Convert a client name that is an address to lower case, like identify_client.lua."""
    return name.encode().lower().decode() if "@" in name else name  # ASCII letters only


def _lower_addresses(policy: AccessPolicy) -> AccessPolicy:
    if policy.allowed_clients:
        policy = replace(policy, allowed_clients=tuple(map(lower_address, policy.allowed_clients)))
    if policy.limits:
        by_name = {lower_address(one.name): one for one in policy.limits.clients}
        clients = tuple(one.model_copy(update={"name": name}) for name, one in by_name.items())
        policy = replace(policy, limits=policy.limits.model_copy(update={"clients": clients}))
    return policy


def _parse_access(body: Object) -> Access | None:
    written = (body.get("spec") or {}).get("access")
    if written is None:
        return None
    try:
        access = Access.model_validate_json(json.dumps(written), strict=True)
    except ValidationError as invalid:
        error = invalid.errors()[0]
        where = ".".join(map(str, ("spec.access", *error["loc"])))
        raise SpecError(
            f"{where}: {error['msg']}; correct the ModelDeployment", code="InvalidAccess"
        ) from invalid
    if problem := next(validate_access(access), ""):
        raise SpecError(problem, code="InvalidAccess")
    return access


def _load_tokens(read: ReadTokens, secret: str, key: str) -> tuple[tuple[TokenRecord, ...], str]:
    try:
        tokens, problem = parse_tokens(read(secret, key))
    except SluiceError as error:
        return (), f"{NONE_ACCEPTED}: {error}"
    if not tokens and not problem:
        problem = "the file has no tokens; add one with `sluice token create`"
    return tokens, problem and f"Token file {secret}/{key}: {problem}"
