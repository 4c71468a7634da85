"""Reads the stage statement of a deployment, and verifies statements offline."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Self

from sluice_base.errors import InvalidValueError
from sluice_base.text import Text
from sluice_core.api.governance import GovernancePolicy, KeyUse, StageRequirement, TrustedKey
from sluice_core.api.scalars import format_duration, format_with_days
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.governance.evidence import select_signers
from sluice_core.phase import Phase
from sluice_core.signing.keys import SigningError
from sluice_core.signing.stage import parse_statement, require_passed
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import GOVERNANCE_POLICY, ROLLOUT_RUN
from sluice_operator.controller.restore import parse_status
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.controller.stage_claims import list_standings
from sluice_operator.rollout.revision import run_name
from sluice_operator.rollout.status import Status

from sluice.services.installation.target import Target
from sluice.services.messages.durations import parse_option
from sluice.services.packages.keys import read_public_key
from sluice.services.rollouts.status import open_rollouts


@dataclass(frozen=True, slots=True, kw_only=True)
class StageStatement:
    """The signed result of a rollout in one stage.

    Attributes:
        digest: The digest of the model package.
        stage: The name of the stage.
        result: Passed, FirstModel, Skipped, Unproven or RolledBack.
        soak: How long the model had been stable there when the statement was signed.
        claim: The whole content, including the verdict of each gate.
        verified_by: The name of the key that verified the statement. Empty if it was only read.
        text: The signed statement as JSON text.
    """

    digest: str
    stage: str
    result: str
    soak: timedelta
    claim: dict[str, Any] = field(repr=False)
    verified_by: str = ""
    text: str = field(repr=False)

    @classmethod
    def parse(cls, text: str, verified_by: str = "") -> Self:
        """Parse the text of a statement without verifying it."""
        found = parse_statement(text)
        return cls(
            digest=found.digest,
            stage=found.claim.stage,
            result=found.claim.result.value,
            soak=found.claim.soak,
            claim=found.claim.to_dict(),
            verified_by=verified_by,
            text=text,
        )

    def to_dict(self) -> dict[str, Any]:
        """Return the content as plain values."""
        return {"digest": self.digest, **self.claim, "verifiedBy": self.verified_by or None}

    def describe(self) -> list[str]:
        """Return the content as lines of text."""
        claim = self.claim
        gates = ", ".join(f"{one['name']} {one['verdict']}" for one in claim["gates"])
        lines = {
            "digest": self.digest,
            "stage": f"{self.stage} ({claim['namespace']}/{claim['deployment']}, attempt"
            f" {claim['attempt']})",
            "result": self.result + (f", because {claim['cause']}" if claim["cause"] else ""),
            "trained by": ", ".join(claim["trainers"]),
            "gates": gates or "none",
            "soak": format_duration(self.soak),
            "expires": claim["expires"][:10],
            "verified with": self.verified_by,
        }
        return [f"{name}: {value}" for name, value in lines.items() if value]


@dataclass(frozen=True, slots=True, kw_only=True)
class Expectation:
    """What the next stage requires of a statement."""

    keys: Sequence[TrustedKey]
    stage: str
    min_soak: timedelta = timedelta(0)
    digest: str = ""
    replaces: bool = False


def read_statement(rollouts: Rollouts, name: str, digest: str = "") -> StageStatement:
    """Return the latest statement about a model of a deployment, by default its stable one.

    Raises:
        SpecError: There is no such statement. The message gives the cause.
        SigningError: The operator cannot sign, or has not yet signed a rollback.
    """
    status = parse_status(rollouts.find(name))
    digest = digest or (status.stable.digest if status.stable else "")
    _require_stage(rollouts, name)
    own = (one for one in list_standings(status) if one.attempt.revision.digest == digest)
    for standing in reversed(list(own)):
        run = run_name(name, standing.attempt.number)
        shown = (rollouts.cluster.get(ROLLOUT_RUN, rollouts.namespace, run) or {}).get("status", {})
        if error := shown.get("statementError"):
            raise SigningError(f"{name}: no statement was signed: {error}", code="StageKeyMissing")
        found = parse_statement(shown["statement"]) if shown.get("statement") else None
        is_current = found is not None and found.claim.ended_at == standing.attempt.ended_at
        if standing.rollback and not (found and is_current and found.claim.result == "RolledBack"):
            raise SigningError(
                f"{name}: the model did not pass this stage: {standing.rollback}",
                hint="complete a rollout of it",
                code="StageNotPassed",
            )
        if is_current:
            return StageStatement.parse(shown["statement"])
        if shown.get("promotion", {}).get("policyDigest"):
            break  # about to be signed, and newer than any other statement
    raise SpecError(
        Text("{}: {}", name, _explain_absence(status, digest)), code="StatementNotFound"
    )


def export_statement(target: Target, name: str, digest: str, to: Path | None) -> StageStatement:
    """Return a deployment's statement, whatever its result, and write it to a file if given."""
    found = read_statement(open_rollouts(target), name, digest)
    if to is not None:
        to.write_text(f"{found.text}\n", encoding="utf-8")
    return found


def verify_file(
    target: Target, file: Path, *, key: Path | None, stage: str, min_soak: str, digest: str
) -> StageStatement:
    """Verify a statement with a key, or else with the policy of the target.

    Raises:
        SigningError: The statement is refused.
        SpecError: There is neither a key nor a policy.
    """
    text = file.read_text(encoding="utf-8", errors="replace")
    if key is not None:
        needed = StageRequirement(min_soak=timedelta(0))
        entry = TrustedKey(name="key", use=KeyUse.STAGE, public_key=read_public_key(key).pem)
        keys = [entry.model_copy(update={"name": str(key), "stage": stage or needed.name})]
    elif policy := find_policy(rollouts := open_rollouts(target)):
        needed = find_requirement(policy, None) or StageRequirement(min_soak=timedelta(0))
        keys = list(policy.spec.keys)
    else:
        raise SpecError(
            f"{rollouts.place} has no GovernancePolicy with keys",
            hint=Text("specify {--key}"),
            code="MissingArgument",
        )
    expected = Expectation(
        keys=keys,
        stage=stage or needed.name,
        min_soak=_parse_soak(min_soak) if min_soak else needed.min_soak,
        digest=digest,
    )
    return verify_statement(text, expected)


def verify_statement(text: str, expected: Expectation) -> StageStatement:
    """Return the statement if it qualifies its model for the next stage.

    Raises:
        SigningError: The statement is refused. The message gives the cause.
    """
    found, now = parse_statement(text), datetime.now(UTC)
    if (stage := found.claim.stage) != expected.stage:
        raise SigningError(
            f"the statement is from the stage {stage}, but {expected.stage} is required",
            hint="roll out the model there",
            code="WrongStage",
        )
    problems: list[str] = []
    signers = select_signers(expected.keys, KeyUse.STAGE, problems, stage)
    if problems and not signers:
        raise SigningError(problems[0], code="InvalidPublicKey")
    signer = found.find_signer(expected.digest or found.digest, signers, now)
    require_passed(found.claim, now, replaces=expected.replaces)
    if found.claim.soak < expected.min_soak:
        raise SigningError(
            f"the model has served in {stage} for {format_with_days(found.claim.soak)}, but"
            f" {format_with_days(expected.min_soak)} is required",
            hint="try again later. The statement is renewed at least hourly",
            code="SoakTooShort",
        )
    return StageStatement.parse(text, signer.name)


def find_policy(rollouts: Rollouts) -> GovernancePolicy | None:
    """Return the policy of an installation, if it has one.

    Raises:
        SpecError: Several policies match.
    """
    policies = map(GovernancePolicy.model_validate, rollouts.cluster.list(GOVERNANCE_POLICY, ""))
    found = [one for one in policies if one.spec.matches(rollouts.namespace)]
    if len(found) > 1:
        raise SpecError(
            f"the policies {', '.join(one.metadata.name for one in found)} all match"
            f" {rollouts.place}",
            hint="change their spec.namespaces so that only one does",
            code="PolicyConflict",
        )
    return found[0] if found else None


def find_requirement(policy: GovernancePolicy, spec: Spec | None) -> StageRequirement | None:
    """Return the stage that a policy requires for a deployment, or for its minimum class."""
    risk_class = policy.spec.resolve_class(spec.governance if spec else None)
    return policy.spec.resolve_requirements(risk_class).stage


def _require_stage(rollouts: Rollouts, name: str) -> None:
    with suppress(ForbiddenError):  # a role in one namespace cannot read cluster-scoped objects
        policy = find_policy(rollouts)
        if policy is None or not policy.spec.stage:
            raise SpecError(
                f"{name}: {rollouts.place} is not a stage; an administrator must set spec.stage in"
                " its GovernancePolicy",
                code="NotAStage",
            )


def _parse_soak(text: str) -> timedelta:
    try:
        return parse_option(text)
    except InvalidValueError as error:
        raise SpecError.wrap(error, Text("{--min-soak}: ")) from None


def _explain_absence(status: Status, digest: str) -> str:
    if not digest:
        return "no stable model has a digest; set spec.model.digest, and wait for the rollout"
    judged = status.judged_revision
    if judged and judged.digest == digest:
        what = "bake" if status.phase is Phase.BAKING else "rollout"
        return Text(
            "the {} of {} has not finished; wait with {sluice rollout watch}", what, digest[:19]
        )
    return (
        f"there is no statement about {digest[:19]}. The operator signs a few seconds after a"
        " rollout that ran under a policy with spec.stage, if it can read the audit log; try"
        " again, or roll out the model again"
    )
