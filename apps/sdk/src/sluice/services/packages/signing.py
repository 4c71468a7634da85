"""Signs packages, and verifies their signatures with a public key."""

from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from sluice_base.text import Text
from sluice_components.register.signatures import (
    SIGNING_KEY,
    find_signing_key,
    sign_package,
    write_signature,
)
from sluice_core.signing.envelope import Signer
from sluice_core.signing.keys import PrivateKey, SigningError
from sluice_core.signing.package import verify_signature

from sluice.services.approvals.attestations import open_stored
from sluice.services.installation.registry import Registry
from sluice.services.messages.usage import check_usage
from sluice.services.packages.keys import read_public_key


@dataclass(frozen=True, slots=True, kw_only=True)
class PackageSignature:
    """A signature that was stored beside a package.

    Attributes:
        model: The exact version, or the location of the package.
        digest: The digest of the package.
        location: The path or URL of the signature file.
    """

    model: str
    digest: str
    location: str


def sign_model(
    model: str, registry: Registry, key: Path | None = None, signature: Path | None = None
) -> PackageSignature:
    """Verify a package and sign it, or store a signature that another tool has made."""
    check_usage({Text("use either {--key} or {--signature}, not both"): key and signature})
    signer = _read_text(signature) if signature else _choose_key(key)
    with open_stored(model, registry) as stored:
        digest = stored.package.digest
        text = signer if isinstance(signer, str) else sign_package(stored.package, signer)
        location = write_signature(stored.source, registry.uri, digest, text)
        return PackageSignature(model=stored.uri, digest=digest, location=location)


def find_signature_problem(model: str, registry: Registry, digest: str, key: Path) -> str | None:
    """Return why the key has not signed the intact package, or None if it has."""
    signers = [Signer(name=str(key), key=read_public_key(key))]
    with open_stored(model, registry, digest) as stored:
        texts = stored.read_signatures()
    problem = "the package is not signed; sign it with `sluice package sign`"
    for text in texts:
        try:
            verify_signature(text, digest, signers, datetime.now(UTC))
        except SigningError as error:
            is_other = error.code == "UnknownKey"
            problem = f"{key} has not signed the package" if is_other else str(error)
        else:
            return None
    return problem


def _choose_key(file: Path | None) -> PrivateKey:
    if key := PrivateKey.read(file) if file else find_signing_key():
        return key
    raise SigningError(
        "no signing key is configured",
        hint=Text("specify {--key}, or set {}. `sluice key create` creates a key", SIGNING_KEY),
        code="MissingSigningKey",
    )


def _read_text(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace")
