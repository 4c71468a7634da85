"""In-toto statements in DSSE envelopes.

Source: github.com/secure-systems-lab/dsse (protocol.md, envelope.md), and
github.com/in-toto/attestation (spec/v1/statement.md).
"""

import base64
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from sluice_core.signing.keys import SHORT_ID, PrivateKey, PublicKey, SigningError

PAYLOAD_TYPE = "application/vnd.in-toto+json"
STATEMENT_TYPE = "https://in-toto.io/Statement/v1"


@dataclass(frozen=True, slots=True, kw_only=True)
class Statement:
    """A claim about one artifact."""

    name: str
    sha256: str
    predicate_type: str
    predicate: Mapping[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class Signer:
    """A trusted key."""

    name: str
    key: PublicKey
    not_after: datetime | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Envelope:
    """A statement with signatures that have not been verified."""

    payload: bytes
    signatures: tuple[bytes, ...]
    key_id: str
    """The key that the envelope names. It is not authenticated, so only messages use it."""

    @classmethod
    def sign(cls, statement: Statement, key: PrivateKey) -> Self:
        """Sign a statement."""
        document = {
            "_type": STATEMENT_TYPE,
            "subject": [{"name": statement.name, "digest": {"sha256": statement.sha256}}],
            "predicateType": statement.predicate_type,
            "predicate": statement.predicate,
        }
        payload = json.dumps(document, separators=(",", ":"), allow_nan=False).encode()
        return cls(payload=payload, signatures=(key.sign(_encode(payload)),), key_id=key.public.id)

    @classmethod
    def from_dict(cls, document: Mapping[str, Any]) -> Self:
        """Parse an envelope. Call this inside `report_malformed`."""
        if document["payloadType"] != PAYLOAD_TYPE:
            raise ValueError(f"the payload type is not {PAYLOAD_TYPE}")
        signatures = document["signatures"][:8]  # each costs a verification for every key
        return cls(
            payload=_decode(document["payload"]),
            signatures=tuple(_decode(one["sig"]) for one in signatures),
            key_id=str(signatures[0].get("keyid") or ""),
        )

    def to_dict(self) -> dict[str, Any]:
        """Return the envelope as JSON values."""
        return {
            "payload": base64.b64encode(self.payload).decode(),
            "payloadType": PAYLOAD_TYPE,
            "signatures": [
                {"sig": base64.b64encode(one).decode(), "keyid": self.key_id}
                for one in self.signatures
            ],
        }

    def read_statement(self, predicate_type: str) -> Statement:
        """Parse the payload without verifying it. Call this inside `report_malformed`."""
        document = json.loads(self.payload)
        if (document["_type"], document["predicateType"]) != (STATEMENT_TYPE, predicate_type):
            raise ValueError(f"it is not an in-toto statement of the type {predicate_type}")
        (subject,) = document["subject"]
        return Statement(
            name=str(subject["name"]),
            sha256=str(subject["digest"]["sha256"]),
            predicate_type=predicate_type,
            predicate=document["predicate"],
        )

    def find_signer(self, signers: Sequence[Signer], now: datetime, what: str) -> Signer:
        """Return the trusted key that signed the envelope. `what` names the envelope in errors.

        Raises:
            SigningError: The key is unknown or has expired, or the content was modified.
        """
        message = _encode(self.payload)
        found = [
            one
            for one in signers
            if any(one.key.has_signed(message, signature) for signature in self.signatures)
        ]
        for one in found:
            if one.not_after is None or now <= one.not_after:
                return one
        for one in found:
            raise SigningError(
                f"{what} was made with the key {one.name}, which expired on"
                f" {one.not_after:%Y-%m-%d}",
                hint="sign again with a current key",
                code="KeyExpired",
            )
        for one in signers:
            if one.key.id == self.key_id:
                raise SigningError(
                    f"{what} does not match the key {one.name}, so it was modified after signing",
                    hint="obtain it again from its source",
                    code="InvalidSignature",
                )
        named = f" ({self.key_id[:SHORT_ID]})" if self.key_id.isalnum() else ""
        trusted = ", ".join(one.name for one in signers) or "none"
        raise SigningError(
            f"{what} was made with an unknown key{named}; keys trusted for it: {trusted}. Sign with"
            " a trusted key, or add the key to the GovernancePolicy",
            code="UnknownKey",
        )


@contextmanager
def report_malformed(what: str) -> Iterator[None]:
    """Convert the errors that occur while reading untrusted JSON.

    Raises:
        SigningError: The document does not have the expected structure.
    """
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise SigningError(
            f"{what} is malformed ({' '.join(cause.split())[:120]})",
            hint="obtain it again from its source",
            code="MalformedAttestation",
        ) from None


def _encode(payload: bytes) -> bytes:
    """Return the bytes that are signed: DSSE's pre-authentication encoding."""
    return b"DSSEv1 %d %b %d %b" % (len(PAYLOAD_TYPE), PAYLOAD_TYPE.encode(), len(payload), payload)


def _decode(text: str) -> bytes:
    """Decode standard or URL-safe base64, both of which DSSE allows."""
    return base64.b64decode(text.replace("-", "+").replace("_", "/"), validate=True)
