"""Turns the attestations of a package into the evidence that an approver reads."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from sluice_base.masking import hide_passwords
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.governance import TrustedKey
from sluice_core.api.server import is_server_uri
from sluice_core.governance.evidence import METRICS, read_package_files, verify_attestations
from sluice_core.signing.envelope import report_malformed
from sluice_core.signing.errors import SigningError
from sluice_package.layout import LINEAGE, OBJECTIVE
from sluice_package.objective import Objective

from sluice.services.approvals.results import HOLDOUT, ModelEvidence
from sluice.services.messages.durations import format_seconds
from sluice.services.rollouts.waiting import Model

_SHORT_DIGEST = len("sha256:") + 12


def build_evidence(
    model: Model, attestations: Sequence[AttestationSpec], keys: Sequence[TrustedKey] | None
) -> ModelEvidence:
    """Verify and describe the attestations of a model. Signatures need the policy's `keys`."""
    own = [one for one in attestations if one.digest == model.digest]
    found = _read_package(ModelEvidence(uri=hide_passwords(model.uri), digest=model.digest), own)
    if objective := find_objective(model, own):
        found = replace(found, facts={"objective": objective.describe(), **found.facts})
    if keys is None:
        return found
    signed = [one for one in own if one.type is not AttestationType.PACKAGE]
    proven = verify_attestations(signed, model.digest, keys, datetime.now(UTC))
    stages = (f"{one.name} for {format_seconds(one.soak.total_seconds())}" for one in proven.stages)
    facts = {
        "signed with": ", ".join(proven.signed_by) or "no key of the policy",
        "earlier stages": ", ".join(stages) or "none",
    }
    problems = (*found.problems, *proven.problems)
    return replace(found, facts={**found.facts, **facts}, problems=problems)


def find_objective(model: Model, attestations: Sequence[AttestationSpec]) -> Objective | None:
    """Return the attested objective of a model. Older packages store none."""
    for one in attestations:
        if (one.digest, one.type) == (model.digest, AttestationType.PACKAGE):
            with suppress(SigningError, KeyError, ValueError):
                files = read_package_files(one.content, model.digest)
                return Objective.model_validate(files[OBJECTIVE])
    return None


def _read_package(empty: ModelEvidence, attestations: Sequence[AttestationSpec]) -> ModelEvidence:
    problem = "no evaluation is attached; submit it with `sluice stage attest`"
    if is_server_uri(empty.uri):
        problem = "the model runs in a server of its own, so Sluice has no evaluation of it"
    for one in (one for one in attestations if one.type is AttestationType.PACKAGE):
        try:
            with report_malformed("the package's evaluation"):
                files = read_package_files(one.content, empty.digest)
                evaluation, lineage = files.get(METRICS, {}), files.get(LINEAGE, {})
                metrics = {name: float(x) for name, x in evaluation.get("metrics", {}).items()}
                facts = {
                    str(title): str(text)
                    for title, text in (*_list_results(evaluation), *_list_origin(lineage))
                }
            return replace(empty, metrics=metrics, facts=facts)
        except SigningError as error:
            problem = str(error)
    return replace(empty, problems=(problem,))


def _list_results(evaluation: dict[str, Any]) -> Iterator[tuple[str, str]]:
    rows, digest = evaluation.get("rows"), evaluation.get("holdout_digest", "")
    yield HOLDOUT, f"{rows:,} rows, {digest[:_SHORT_DIGEST]}" if rows else "unknown"
    rules = (
        f"{rule['rule']}: {'passed' if rule['passed'] else 'failed'}"
        for rule in evaluation.get("acceptance", ())
    )
    yield "acceptance", "; ".join(rules) or "no rules"
    checks = {
        one["name"]: f"{one['state']}: {one['reason']}" for one in evaluation.get("checks", ())
    }
    yield "fairness", checks.pop("fairness", "not checked")
    for one in evaluation.get("protected", ()):
        gaps = ", ".join(f"{name} {gap:.3g}" for name, gap in one["gaps"].items())
        yield f"gaps by {one['column']}", gaps or "not measured"
    passed = [name for name, text in checks.items() if text.startswith("passed:")]
    yield "checks passed", ", ".join(passed) or "none"
    yield from ((f"{name} check", text) for name, text in checks.items() if name not in passed)
    if (champion := evaluation.get("champion") or {}).get("champion"):
        verdict = f", verdict {champion['verdict']}" if "verdict" in champion else ""
        yield "against champion", f"{champion['standing']}{verdict} ({champion['champion']})"


def _list_origin(lineage: dict[str, Any]) -> Iterator[tuple[str, str]]:
    if "import" in lineage:
        yield "origin", "imported, and not trained by Sluice"
    if raw := lineage.get("data", {}).get("raw"):
        yield "data", raw[:_SHORT_DIGEST]
    if commit := lineage.get("code", {}).get("commit"):
        yield "commit", commit
