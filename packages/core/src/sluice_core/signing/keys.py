"""ECDSA keys in PEM format, on the curves that the OpenSSF model-signing format supports.

`cryptography` is imported on first use, because most installations sign nothing.
"""

# ruff: noqa: PLC0415 - see above

import hashlib
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Self

from sluice_kube.errors import SluiceError

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric import ec

PEM_START = "-----BEGIN "
SHORT_ID = 16
"""The number of characters of a key's ID in messages and file names."""
_HASHES = {"secp256r1": "SHA256", "secp384r1": "SHA384", "secp521r1": "SHA512"}
_REMEDY = "create a key with `sluice key create`"


class SigningError(SluiceError):
    """A key cannot be used, or a signature or statement is refused."""


@dataclass(frozen=True)
class PublicKey:
    """A key that verifies signatures."""

    native: "ec.EllipticCurvePublicKey"

    @classmethod
    def parse(cls, pem: str, where: str) -> Self:
        """Parse a public key. `where` names its origin in errors.

        Raises:
            SigningError: The text is not a public key on a supported curve.
        """
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.asymmetric import ec
        from cryptography.hazmat.primitives.serialization import load_pem_public_key

        try:
            key = load_pem_public_key(pem.encode())
        except (ValueError, UnsupportedAlgorithm):
            raise SigningError(
                f"{where}: not a public key in PEM format",
                hint="print one with `sluice key show`",
                code="InvalidPublicKey",
            ) from None
        if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name not in _HASHES:
            raise _build_unsupported_error(where)
        return cls(key)

    @cached_property
    def pem(self) -> str:
        """The key in PEM format."""
        from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

        return self.native.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()

    @cached_property
    def id(self) -> str:
        """The hexadecimal SHA-256 of the PEM text, which model-signing calls the key's hint."""
        return hashlib.sha256(self.pem.encode()).hexdigest()

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Return whether the signature of the message was made with this key's private half."""
        from cryptography.exceptions import InvalidSignature

        try:
            self.native.verify(signature, message, _choose_algorithm(self.native.curve.name))
        except InvalidSignature:
            return False
        return True


@dataclass(frozen=True)
class PrivateKey:
    """A key that signs."""

    native: "ec.EllipticCurvePrivateKey" = field(repr=False)

    @classmethod
    def generate(cls) -> Self:
        """Return a new P-256 key."""
        from cryptography.hazmat.primitives.asymmetric import ec

        return cls(ec.generate_private_key(ec.SECP256R1()))

    @classmethod
    def parse(cls, pem: str, where: str) -> Self:
        """Parse a private key. `where` names its origin in errors, which never show the text.

        Raises:
            SigningError: The text is not an unencrypted private key on a supported curve.
        """
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.asymmetric import ec
        from cryptography.hazmat.primitives.serialization import load_pem_private_key

        try:
            key = load_pem_private_key(pem.encode(), None)
        except TypeError:
            raise SigningError(
                f"{where}: the key is encrypted",
                hint="decrypt it with `openssl pkey`",
                code="EncryptedKey",
            ) from None
        except (ValueError, UnsupportedAlgorithm):
            found = "a public key, which cannot sign" if "PUBLIC KEY" in pem else "not a PEM key"
            raise SigningError(
                f"{where}: {found}",
                hint=f"specify the private key, or {_REMEDY}",
                code="InvalidPrivateKey",
            ) from None
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.curve.name not in _HASHES:
            raise _build_unsupported_error(where)
        return cls(key)

    @classmethod
    def read(cls, file: Path) -> Self:
        """Read a private key from a file.

        Raises:
            SigningError: The file is missing, or does not hold a usable key.
        """
        return cls.parse(read_key_file(file), str(file))

    @cached_property
    def public(self) -> PublicKey:
        """The key that verifies this key's signatures."""
        return PublicKey(self.native.public_key())

    def to_pem(self) -> str:
        """Return the unencrypted key in PKCS #8 format."""
        from cryptography.hazmat.primitives import serialization as formats

        return self.native.private_bytes(
            formats.Encoding.PEM, formats.PrivateFormat.PKCS8, formats.NoEncryption()
        ).decode()

    def sign(self, message: bytes) -> bytes:
        """Return the DER-encoded signature of the message."""
        return self.native.sign(message, _choose_algorithm(self.native.curve.name))


def read_key_file(file: Path) -> str:
    """Return the text of a key file.

    Raises:
        SigningError: The file cannot be read.
    """
    try:
        return file.read_text(encoding="ascii", errors="replace")
    except OSError as error:
        is_text = PEM_START in str(file)
        raise SigningError(
            f"{'the key' if is_text else file}: cannot read the key file ({error.strerror})",
            hint=f"check the path. A lost key cannot be recovered: {_REMEDY}, and add it to the"
            " GovernancePolicy",
            code="KeyNotFound",
        ) from None


def _choose_algorithm(curve: str) -> "ec.ECDSA":
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec

    return ec.ECDSA(getattr(hashes, _HASHES[curve])())


def _build_unsupported_error(where: str) -> SigningError:
    return SigningError(
        f"{where}: only ECDSA keys on P-256, P-384 or P-521 are supported",
        hint=_REMEDY,
        code="UnsupportedKey",
    )
