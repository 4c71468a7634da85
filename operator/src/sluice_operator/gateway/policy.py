"""Builds the access policy from `spec.access` and a token file. Invalid parts fail closed.

The keys and certificates of `spec.access.oidc` are validated before they reach Envoy. Envoy rejects
the providers of all deployments if it cannot read the keys of one.

Source: source/common/jwt/jwks.cc of Envoy for what it reads; RFC 7518, section 6, for the members.

Identity providers whose tokens need special handling are recognized by their issuer.
helm/sluice/templates/_front_login.tpl applies the same rules to the login of MLflow and Kubeflow.
"""

import base64
import json
import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

from pydantic import ValidationError
from sluice_core.api.serving import Access, Oidc, RateLimits
from sluice_core.api.validation.serving import validate_access
from sluice_core.errors import SpecError
from sluice_kube.errors import SluiceError
from sluice_kube.resources import Object, name_of

from sluice_operator.gateway.token_file import TokenRecord, parse_tokens
from sluice_operator.rollout.conditions import Condition

ACCESS_ENFORCED = "AccessEnforced"
ReadTokens = Callable[[str, str], bytes]
"""Reads a token file by Secret name and key, or raises a `SluiceError` with the reason."""
NONE_ACCEPTED = "No API token is accepted"
ADDRESS_CLAIMS = frozenset({"email", "upn"})
"""Claims with an email address, whose letter case is ignored."""

RSA_BITS = range(2048, 8192 + 1)
RSA_EXPONENT = 65537
ED25519_BYTES = 32
_MEMBERS = ("kty", "kid", "alg", "crv", "n", "e", "x", "y")
_ALGORITHMS = {
    ("RSA", ""): "[RP]S(256|384|512)",
    ("EC", "P-256"): "ES256",
    ("EC", "P-384"): "ES384",
    ("EC", "P-521"): "ES512",
    ("OKP", "Ed25519"): "EdDSA",
}

COGNITO = r"^https://(issuer-)?cognito-idp\.[a-z0-9-]+\.amazonaws\.com/"
ENTRA = (
    r"^https://(login\.microsoftonline\.(com|us)|login\.partner\.microsoftonline\.cn"
    r"|sts\.windows\.net|sts\.chinacloudapi\.cn|[^/]+\.(ciamlogin|b2clogin)\.com)/"
)
_PUBLIC = frozenset(
    {
        "accounts.google.com",
        "https://accounts.google.com",
        "https://gitlab.com",
        "https://token.actions.githubusercontent.com",
    }
)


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
    jwks = oidc.jwks and _normalize_jwks(oidc.jwks)
    ca_bundle = oidc.ca_bundle and _normalize_ca_bundle(oidc.ca_bundle)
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
    if policy.oidc and _is_public(policy.oidc.issuer) and policy.allowed_clients is None:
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


@lru_cache(maxsize=1024)
def _normalize_jwks(text: str) -> str:
    """Return the signing keys of a key set, with only the members that Envoy reads.

    Raises:
        SpecError: The text is not a key set, or a key is secret, weak or invalid.
    """
    try:
        keys = json.loads(text)["keys"]
        signing = {i: key for i, key in enumerate(keys) if key.get("use", "sig") == "sig"}
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        signing = {}
    if not signing:
        raise SpecError(
            "spec.access.oidc.jwks has no signing key; use the JSON that the provider publishes, of"
            ' the form {"keys": [...]}',
            code="MissingSigningKey",
        )
    return json.dumps({"keys": [_normalize_key(i, key) for i, key in signing.items()]})


@lru_cache(maxsize=1024)
def _normalize_ca_bundle(text: str) -> str:
    """Return only the certificates of a PEM text.

    Raises:
        SpecError: The text has no certificate, or an invalid one.
    """
    from cryptography import x509  # noqa: PLC0415 - slow to import
    from cryptography.hazmat.primitives.serialization import Encoding  # noqa: PLC0415

    try:
        certificates = x509.load_pem_x509_certificates(text.encode())
    except (ValueError, x509.InvalidVersion) as error:
        raise SpecError(
            "spec.access.oidc.caBundle is not valid; use PEM certificates, each starting with"
            " -----BEGIN CERTIFICATE-----",
            code="InvalidCaBundle",
        ) from error
    return "".join(one.public_bytes(Encoding.PEM).decode() for one in certificates)


def _normalize_key(index: int, key: dict[str, Any]) -> dict[str, str]:
    where = f"spec.access.oidc.jwks: keys[{index}]"
    if key.keys() & {"d", "k"}:
        raise SpecError(
            f"{where} is a secret key; rotate it at the provider, and list only public keys",
            code="SecretKeyInJwks",
        )
    kept = {name: key[name] for name in _MEMBERS if name in key}
    try:
        is_usable = all(map(str.isprintable, kept.values())) and _is_usable(kept)
    except (ValueError, TypeError, KeyError):
        is_usable = False
    if not is_usable:
        raise SpecError(
            f"{where} is invalid or not supported; use RSA keys of 2048 to 8192 bits, or keys on"
            " the curves P-256, P-384, P-521 or Ed25519",
            code="UnsupportedSigningKey",
        )
    return kept


def _is_usable(key: dict[str, str]) -> bool:
    algorithms = _ALGORITHMS[key["kty"], key.get("crv", "")]
    if "alg" in key and not re.fullmatch(algorithms, key["alg"]):
        return False
    if key["kty"] == "RSA":
        n, e = (int.from_bytes(_decode(key[name])) for name in "ne")
        return e == RSA_EXPONENT and n % 2 == 1 and n.bit_length() in RSA_BITS
    if key["kty"] == "OKP":
        return len(_decode(key["x"])) == ED25519_BYTES
    from cryptography.hazmat.primitives.asymmetric import ec  # noqa: PLC0415 - slow to import

    curve = {"P-256": ec.SECP256R1(), "P-384": ec.SECP384R1(), "P-521": ec.SECP521R1()}[key["crv"]]
    size = (curve.key_size + 7) // 8
    x, y = (_decode(key[name]).lstrip(b"\0").rjust(size, b"\0") for name in "xy")
    return bool(ec.EllipticCurvePublicKey.from_encoded_point(curve, b"\4" + x + y))


def _decode(text: str) -> bytes:
    """Decode base64url strictly. Python skips invalid characters, but Envoy does not."""
    decoded = base64.urlsafe_b64decode(text + "==")
    padded = base64.urlsafe_b64encode(decoded).decode()
    if text not in {padded, padded.rstrip("=")}:
        raise ValueError("not base64url")
    return decoded


def omits_audience(issuer: str) -> bool:
    """Return whether the issuer's access tokens have `client_id` instead of `aud`."""
    return re.match(COGNITO, issuer) is not None


def has_unverified_emails(issuer: str) -> bool:
    """Return whether the issuer sends unverified addresses without `email_verified: false`."""
    return re.match(ENTRA, issuer) is not None


def _is_public(issuer: str) -> bool:
    """Return whether anyone can create an account and request a token for any audience."""
    return issuer in _PUBLIC
