"""Builders for keys, stage statements and attestations."""

from datetime import UTC, datetime, timedelta
from typing import Any

from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.governance import KeyUse, TrustedKey
from sluice_core.signing.keys import PrivateKey
from sluice_core.signing.stage import VALIDITY, StageClaim, StageOutcome, sign_claim

NOW = datetime(2026, 6, 1, tzinfo=UTC)
KEY_ID = r"\b[0-9a-f]{16}\b"
"""Masks the ID of a generated key in a message."""


def trust(key: PrivateKey, name: str = "ci", stage: str = "", **more: Any) -> TrustedKey:
    """Return a policy's entry for a Package key, or for the key of a stage."""
    use = KeyUse.STAGE if stage else KeyUse.PACKAGE
    return TrustedKey(name=name, use=use, stage=stage or None, public_key=key.public.pem, **more)


def attest_stage(
    digest: str, key: PrivateKey, now: datetime = NOW, **changes: Any
) -> AttestationSpec:
    """Return the statement of a rollout that passed staging two days ago."""
    fields = {
        "stage": "staging",
        "policy": "staging",
        "namespace": "team",
        "deployment": "churn",
        "attempt": 2,
        "result": StageOutcome.PASSED,
        "soak_seconds": 2 * 86_400,
        "ended_at": now - timedelta(days=2),
        "signed_at": now,
        "expires": now + VALIDITY,
    }
    content = sign_claim(digest, StageClaim.model_validate(fields | changes), key)
    return AttestationSpec(digest=digest, type=AttestationType.STAGE, content=content)
