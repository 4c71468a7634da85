"""Builders for keys, stage statements and attestations, and a simulated stage."""

from datetime import UTC, datetime, timedelta
from typing import Any, Self

from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.governance import TrustedKey
from sluice_core.phase import Phase
from sluice_core.signing.keys import PrivateKey
from sluice_core.signing.stage import (
    VALIDITY,
    StageClaim,
    parse_statement,
    sign_claim,
)
from sluice_core.types import ActionVerb
from sluice_kube.resources import GOVERNANCE_POLICY, ROLLOUT_RUN
from sluice_operator.controller.stage_signer import SWEEP_SECONDS
from sluice_operator.rollout.revision import run_name
from sluice_operator.simulation.behaviour import Behaviour

from support.local.simulated import HEALTHY, NAME, PLAN, SimulatedLaptop, uri, wanted
from support.rollout.clearance import digest_of, policy_body

NOW = datetime(2026, 6, 1, tzinfo=UTC)
KEY_ID = r"\b[0-9a-f]{16}\b"
"""Masks the ID of a generated key in a message."""


def trust(key: PrivateKey, name: str = "ci", stage: str = "", **more: Any) -> TrustedKey:
    """Return a policy's entry for a Package key, or for the key of a stage."""
    use = "Stage" if stage else "Package"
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
        "result": "Passed",
        "soak_seconds": 2 * 86_400,
        "ended_at": now - timedelta(days=2),
        "signed_at": now,
        "expires": now + VALIDITY,
    }
    content = sign_claim(digest, StageClaim.model_validate(fields | changes), key)
    return AttestationSpec(digest=digest, type=AttestationType.STAGE, content=content)


STEPS = PLAN["strategy"]["steps"]
NO_OWNER = {"low": {"owner": False}}


class Stage(SimulatedLaptop):
    """A simulated installation under a policy. Its models have digests."""

    def govern(self, name: str = "staging", **spec: Any) -> Self:
        """Apply a policy that requires nothing but a digest, unless `spec` says otherwise."""
        defaults = {"minimumClass": "Low", "classes": NO_OWNER}
        self.home.objects.put(GOVERNANCE_POLICY, policy_body(name, **defaults | spec))
        return self

    def install_key(self) -> PrivateKey:
        """Create or replace the stage key."""
        key = PrivateKey.generate()
        self.home.stage_key.write_text(key.to_pem())
        return key

    def deploy(
        self, version: str, behaviour: Behaviour = HEALTHY, digest: str = "", **changes: Any
    ) -> Self:
        """Apply a version, and let the controller start on it."""
        self.world.behaviours[uri(version)] = behaviour
        model = {"uri": uri(version), "digest": digest or digest_of(version)}
        self.home.apply(wanted(version, model=model, **changes))
        return self.run(0.5)

    def finish(self, phase: Phase = Phase.HEALTHY) -> Self:
        """Run until the phase is reached and the result is signed."""
        return self.until(phase).run(SWEEP_SECONDS + 1)

    def act(self, verb: ActionVerb) -> Self:
        """Execute a user's action."""
        self.home.ask(NAME, verb, self.home.rollouts.revision_for(NAME, verb), "a test")
        return self.run(0.5)

    def read_claim(self, attempt: int) -> StageClaim | None:
        """Return the unverified claim in the record of an attempt."""
        run = self.home.objects.get(ROLLOUT_RUN, "default", run_name(NAME, attempt)) or {}
        text = run["status"].get("statement")
        return parse_statement(text).claim if text else None
