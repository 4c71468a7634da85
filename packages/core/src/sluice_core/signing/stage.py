"""Stage statements: the result of a rollout, signed by the operator that ran it."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from pydantic import AwareDatetime, Field

from sluice_core.api.base import StatusModel
from sluice_core.api.scalars import Name
from sluice_core.signing.envelope import Envelope, Signer, Statement, report_malformed
from sluice_core.signing.keys import PrivateKey, SigningError

PREDICATE_TYPE = "https://sluice.dev/stage/v1"
VALIDITY = timedelta(days=14)
"""How long a statement is accepted. A copy cannot be recalled, so this limits the use of one that
was exported before a rollback. The operator renews the statement while the model serves.
"""
_WHAT = "the stage statement"


class StageOutcome(StrEnum):
    """What a rollout has shown about a model."""

    PASSED = "Passed"
    """Every step ran, and every gate that the rollout waited for was proven safe."""
    FIRST_MODEL = "FirstModel"
    """The model serves, but there was no earlier model to compare it with."""
    SKIPPED = "Skipped"
    """A user skipped steps."""
    UNPROVEN = "Unproven"
    """A gate was not proven safe, no gate ran, or the record is incomplete."""
    ROLLED_BACK = "RolledBack"
    """The model was rolled back, during this rollout or later."""


class StageGate(StatusModel):
    """The final verdict of one gate."""

    name: str
    metric: str
    verdict: str
    """Safe, Inconclusive or Harm."""
    required: bool
    """Whether the rollout had to prove the gate safe. Other gates only watch for harm."""


class StageClaim(StatusModel):
    """The predicate of a stage statement."""

    stage: Name
    policy: str
    """The GovernancePolicy that assigns the namespace to the stage."""
    namespace: str
    deployment: str
    attempt: int
    result: StageOutcome
    cause: str = ""
    """Why the result is not Passed."""
    policy_digest: str = ""
    """Digest of the steps and gates when the model was promoted."""
    compared_with: str = ""
    """Digest of the model that was stable during the rollout."""
    trainers: tuple[str, ...] = ()
    """Who trained or imported the model, according to the audit log and earlier stages."""
    gates: tuple[StageGate, ...] = ()
    skipped_steps: tuple[int, ...] = ()
    """Step numbers, from 1."""
    unproven_gates: tuple[str, ...] = ()
    soak_seconds: int = Field(default=0, ge=0, le=10**10)
    """How long the model has been the stable revision."""
    ended_at: AwareDatetime
    """When the rollout ended."""
    signed_at: AwareDatetime
    expires: AwareDatetime

    @property
    def soak(self) -> timedelta:
        """How long the model has been the stable revision."""
        return timedelta(seconds=self.soak_seconds)


@dataclass(frozen=True, slots=True, kw_only=True)
class StageStatement:
    """A parsed statement whose signature has not been verified."""

    digest: str
    claim: StageClaim
    envelope: Envelope

    def find_signer(self, digest: str, signers: Sequence[Signer], now: datetime) -> Signer:
        """Return the trusted key that signed this statement about the package with the digest.

        Raises:
            SigningError: The statement is about another package, or its key is not trusted.
        """
        if self.digest != digest:
            raise SigningError(
                f"{_WHAT} is for the digest {self.digest[:19]}, not {digest[:19]}",
                hint=f"roll out this model in {self.claim.stage} first",
                code="SignedDigestMismatch",
            )
        return self.envelope.find_signer(signers, now, f"the statement of {self.claim.stage}")


def sign_claim(digest: str, claim: StageClaim, key: PrivateKey) -> str:
    """Return the signed statement as the JSON text of a DSSE envelope."""
    statement = Statement(
        name=claim.deployment,
        sha256=digest.removeprefix("sha256:"),
        predicate_type=PREDICATE_TYPE,
        predicate=claim.to_dict(),
    )
    return json.dumps(Envelope.sign(statement, key).to_dict(), separators=(",", ":"))


def parse_statement(text: str) -> StageStatement:
    """Parse a statement without verifying it.

    Raises:
        SigningError: The text is not a stage statement.
    """
    with report_malformed(_WHAT):
        envelope = Envelope.from_dict(json.loads(text))
        statement = envelope.read_statement(PREDICATE_TYPE)
        claim = StageClaim.model_validate(statement.predicate)
    return StageStatement(digest=f"sha256:{statement.sha256}", claim=claim, envelope=envelope)


def require_passed(claim: StageClaim, now: datetime, *, replaces: bool) -> None:
    """Refuse a claim that does not qualify its model for the next stage.

    Args:
        claim: The content of a statement.
        now: The current time.
        replaces: Whether the model would replace another one in the next stage. A first model
            passed no gate, so it qualifies only as a first model.

    Raises:
        SigningError: The rollout did not pass, or the statement has expired.
    """
    where = f"{claim.stage} ({claim.namespace}/{claim.deployment})"
    if claim.result is StageOutcome.FIRST_MODEL and replaces:
        raise SigningError(
            f"the model was the first in {where}, so no gate compared it with the model that it"
            " would replace",
            hint="deploy the current model there, then roll out this one",
            code="StageNotCompared",
        )
    if claim.result not in {StageOutcome.PASSED, StageOutcome.FIRST_MODEL}:
        raise SigningError(
            f"the model did not pass {where}: {claim.cause}",
            hint="complete a rollout of it there",
            code="StageNotPassed",
        )
    if now > claim.expires:
        raise SigningError(
            f"the statement of {where} expired on {claim.expires:%Y-%m-%d}",
            hint="get a current one with `sluice stage promote`",
            code="StatementExpired",
        )
