"""Verifies ModelAttestations offline. Any editor can create one, so none is trusted as it is."""

import hashlib
import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from typing import Any

from sluice_core.api.attestation import AttestationSpec, AttestationType, ModelAttestation
from sluice_core.api.governance import KeyUse, TrustedKey
from sluice_core.governance.assessment import PackageEvidence, StageResult
from sluice_core.signing.envelope import Signer, report_malformed
from sluice_core.signing.keys import PublicKey, SigningError
from sluice_core.signing.package import MANIFEST, compute_digest, verify_signature
from sluice_core.signing.stage import StageClaim, parse_statement, require_passed

METRICS = "sluice/metrics.json"
_IMPORT = "sluice/import.json"
_MAX_REASON = 200


def verify_attestations(
    attestations: Iterable[ModelAttestation | AttestationSpec],
    digest: str,
    keys: Sequence[TrustedKey],
    now: datetime,
    *,
    replaces: bool = False,
) -> PackageEvidence:
    """Return what the attestations prove about a package. Invalid ones become `problems`.

    Args:
        attestations: Attestations of any digests.
        digest: The digest of the package.
        keys: The keys of the policy.
        now: The current time.
        replaces: Whether the deployment has another stable model. The statement of a first model
            then does not count.
    """
    specs = (one.spec if isinstance(one, ModelAttestation) else one for one in attestations)
    texts: dict[AttestationType, list[str]] = {kind: [] for kind in AttestationType}
    for one in specs:
        if one.digest == digest:
            texts[one.type].append(one.content)
    problems: list[str] = []
    signed_by = set()
    for text in texts[AttestationType.SIGNATURE]:
        with _collect(problems):
            signers = select_signers(keys, KeyUse.PACKAGE, problems)
            signed_by.add(verify_signature(text, digest, signers, now).name)
    stages = []
    for claim, key in _find_latest_claims(
        texts[AttestationType.STAGE], digest, keys, now, problems
    ):
        with _collect(problems):
            require_passed(claim, now, replaces=replaces)
            stages.append(StageResult(name=claim.stage, soak=claim.soak, key=key))
    checks = _find_checks(texts[AttestationType.PACKAGE], digest, problems)
    return replace(
        checks,
        signed_by=tuple(sorted(signed_by)),
        stages=tuple(stages),
        problems=tuple(dict.fromkeys((*problems, *checks.problems))),
    )


def select_signers(
    keys: Iterable[TrustedKey], use: KeyUse, problems: list[str], stage: str = ""
) -> list[Signer]:
    """Return the keys for one use and stage, and add those that are unreadable to `problems`."""
    signers = []
    for one in keys:
        if one.use is use and (use is KeyUse.PACKAGE or one.stage == stage):
            with _collect(problems):
                key = PublicKey.parse(one.public_key, f"the policy's key {one.name}")
                signers.append(Signer(name=one.name, key=key, not_after=one.not_after))
    return signers


def read_package_files(content: str, digest: str) -> dict[str, Any]:
    """Return the JSON documents in a Package attestation by path, verified against the digest.

    Raises:
        SigningError: The attestation is malformed, or a file is not that of the package.
    """
    with report_malformed("the package attestation"):
        texts = json.loads(content)
        files = json.loads(texts[MANIFEST])["files"]
        changed = [MANIFEST] if compute_digest(files) != digest else []
        changed += (
            path
            for path, text in texts.items()
            if path != MANIFEST and hashlib.sha256(text.encode()).hexdigest() != files.get(path)
        )
        if changed:
            raise SigningError(
                f"{changed[0][:_MAX_REASON]} in the package attestation is not that of"
                f" {digest[:19]}",
                hint="submit it again with `sluice stage attest`",
                code="AttestedFileMismatch",
            )
        return {path: json.loads(text) for path, text in texts.items()}


@contextmanager
def _collect(problems: list[str]) -> Iterator[None]:
    try:
        yield
    except SigningError as error:
        problems.append(str(error))


def _find_latest_claims(
    texts: Iterable[str],
    digest: str,
    keys: Sequence[TrustedKey],
    now: datetime,
    problems: list[str],
) -> list[tuple[StageClaim, str]]:
    """Return each stage's latest authentic claim with its key, so that a rollback overrides."""
    found = []
    for text in texts:
        with _collect(problems):
            statement = parse_statement(text)
            signers = select_signers(keys, KeyUse.STAGE, problems, statement.claim.stage)
            found.append((statement.claim, statement.find_signer(digest, signers, now).name))
    found.sort(key=lambda one: (one[0].ended_at, one[0].signed_at))
    return list({claim.stage: (claim, key) for claim, key in found}.values())


def _find_checks(texts: Iterable[str], digest: str, problems: list[str]) -> PackageEvidence:
    for text in texts:
        with _collect(problems), report_malformed("the package's evaluation"):
            documents = read_package_files(text, digest)
            if _IMPORT in documents[MANIFEST]["files"]:
                why = "the model was imported, so Sluice has not checked its acceptance or fairness"
                return PackageEvidence(problems=(why,))
            return _read_checks(documents[METRICS])
    return PackageEvidence()


def _read_checks(metrics: dict[str, Any]) -> PackageEvidence:
    """Read the results. A check that did not run or only gave a warning has not passed."""
    rules, problems = metrics.get("acceptance") or (), []
    acceptance: bool | None = metrics.get("accepted") is True and all(r["passed"] for r in rules)
    if not rules and metrics.get("accepted") is not False:
        acceptance = None
        problems.append("the model's project has no `acceptance` rule on a hold-out metric")
    check = next((one for one in metrics.get("checks") or () if one["name"] == "fairness"), None)
    fairness = check and {"passed": True, "failed": False}.get(check["state"])
    if check and fairness is None:
        problems.append(f"the fairness check was inconclusive: {check['reason'][:_MAX_REASON]}")
    return PackageEvidence(acceptance=acceptance, fairness=fairness, problems=tuple(problems))
