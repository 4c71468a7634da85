"""Validates the keys and certificates of `spec.access.oidc` before they reach Envoy.

Envoy rejects the providers of all deployments if it cannot read the keys of one.

Source: source/common/jwt/jwks.cc of Envoy for what it reads; RFC 7518, section 6, for the members.
"""

import base64
import json
import re
from functools import lru_cache
from typing import Any

from sluice_core.errors import SpecError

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


@lru_cache(maxsize=1024)
def normalize_jwks(text: str) -> str:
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
def normalize_ca_bundle(text: str) -> str:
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
