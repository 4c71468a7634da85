"""Collects the evidence that an approver reads about one model."""

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from sluice_base.masking import hide_passwords
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.api.governance import TrustedKey
from sluice_core.api.metric import GateRole
from sluice_core.api.server import is_server_uri
from sluice_core.api.status import RevisionStatus
from sluice_core.api.v1alpha1 import Spec
from sluice_core.governance.evidence import METRICS, read_package_files, verify_attestations
from sluice_core.governance.settings import get_settings_status, list_changes, select_settings
from sluice_core.model_name import EXTERNAL_PREFIX
from sluice_core.phase import Outcome
from sluice_core.signing.envelope import report_malformed
from sluice_core.signing.keys import SigningError
from sluice_core.text import format_count
from sluice_core.types import Verdict
from sluice_kube.resources import Object
from sluice_ledger.monitoring import DocumentKind
from sluice_package.layout import LINEAGE, OBJECTIVE
from sluice_package.objective import Objective

from sluice.services.approvals.results import (
    HOLDOUT,
    ApprovalRequest,
    ModelEvidence,
    RolloutVerdict,
    format_time,
)
from sluice.services.backtest.submissions import Submission, read_submissions, skip_if_untrusted
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.durations import format_seconds
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.rollouts.gate_line import describe_gate
from sluice.services.rollouts.phrases import describe_exposure, describe_reason
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.undos import show_outcome
from sluice.services.rollouts.waiting import Model

_SHORT_DIGEST = len("sha256:") + 12

_NO_LEDGER: Final = frozenset({"LedgerNotFound", "NotInstalled", "ComponentNotInstalled"})

_HARM_CODES: Final = frozenset({"GateHarm", "RejectsRequests"})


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


class BacktestEvidence(NamedTuple):
    """A model's latest result, and its verdict if that is about the current stable model."""

    text: str = ""
    verdict: str = ""

    def add_to(self, request: ApprovalRequest) -> ApprovalRequest:
        """Return the request with this evidence."""
        return replace(request, backtest=self.text, backtest_verdict=self.verdict)


def describe_backtests(target: Target, request: ApprovalRequest) -> BacktestEvidence:
    """Return the model's latest result with the verdicts before it."""
    if request.stable is None:
        return BacktestEvidence()
    trusted: list[Submission] = []
    try:
        with choose_installation(target).open_ledger("audit") as ledger:
            known, _ = read_submissions(ledger, request.deployment)
            with skip_if_untrusted():
                kind = DocumentKind.TRUSTED_BACKTEST
                trusted, _ = read_submissions(ledger, request.deployment, kind)
    except KNOWN_ERRORS as error:
        is_absent = getattr(error, "code", "") in _NO_LEDGER
        problem = f"Backtests cannot be read: {format_message(error)}"
        return BacktestEvidence("" if is_absent else problem)
    wanted = request.digest or request.model.uri
    own = [one for one in (*known, *trusted) if wanted in {one.candidate, one.model}]
    if not own:
        return BacktestEvidence()
    last = own[-1]
    earlier = [one for one in {one.id: one for one in own}.values() if one.id != last.id]
    text = f"{last.summary} It ran on {format_time(last.at)}, as submission {last.number}."
    if verdicts := ", ".join(one.verdict for one in earlier):
        text += f" {format_count(len(earlier), 'earlier backtest')}: {verdicts}."
    if (request.stable.digest or request.stable.uri) not in {last.stable, last.stable_model}:
        return BacktestEvidence(f"Against an earlier stable model: {text}")
    if last not in trusted and last.verdict == "Safe":
        return BacktestEvidence(f"Not from a trusted author, so it proves nothing: {text}")
    return BacktestEvidence(text, last.verdict)


def describe_changes(body: Object, spec: Spec) -> dict[str, str]:
    """Return how the settings of a resolved spec differ from those of stable, by field."""
    settings = get_settings_status(body)
    stored = {one["revision"]: one["values"] for one in settings.get("revisions", ())}
    if settings.get("stable") not in stored:
        return {}
    old, new = json.loads(stored[settings["stable"]]), select_settings(spec.to_dict())
    changes: dict[str, str] = {}
    for path in list_changes(old, new):
        before, after = old.get(path), new.get(path)
        if path == "gates":
            before, after = ({gate["name"]: gate for gate in one or ()} for one in (before, after))
        changes |= _compare(path, before, after)
    return changes


def _compare(path: str, old: object, new: object) -> dict[str, str]:
    if old == new:
        return {}
    if isinstance(old, dict) and isinstance(new, dict):
        parts = (_compare(f"{path}.{key}", old.get(key), new.get(key)) for key in old | new)
        return {key: text for part in parts for key, text in part.items()}
    if path.count(".") == 1 and path.startswith("gates."):
        return {path: "added" if new else "removed"}
    if path == "strategy.steps":
        return {path: "changed; see the rollout policy"}
    before, after = (
        "unset" if one is None else json.dumps(one, ensure_ascii=False) for one in (old, new)
    )
    return {path: f"from {before} to {after}"}


def describe_trade_offs(body: Object, findings: Sequence[str]) -> tuple[str, ...]:
    """Return what the gates have found."""
    snapshot = Snapshot(body=body)
    texts = {
        f"{one.name}/{one.concern}": f"gate {one.name}: {describe_gate(one).text}"
        for one in snapshot.status.gates
    }
    texts["VerdictOverturned"] = snapshot.follow_up.overturned
    return tuple(texts.get(one) or f"{one}, found in an earlier attempt" for one in findings)


def list_verdicts(body: Object, model: Model) -> Iterator[RolloutVerdict]:
    """Yield the results of a model's attempts, oldest first. The digest identifies a model."""
    snapshot = Snapshot(body=body)
    status = snapshot.status

    def is_model(revision: RevisionStatus | None) -> bool:
        stored = revision.to_dict() if revision else {}
        return model.matches(stored) or (
            bool(model.digest) and stored.get("digest") == model.digest
        )

    for past in (one for one in status.history if is_model(one.revision)):
        summary = f"It was {past.outcome.lower()}."
        if past.revision.uri.startswith(EXTERNAL_PREFIX):
            summary = f"The result was {show_outcome(past)}{describe_reason(past, status)}."
        elif past.outcome in {Outcome.ROLLED_BACK, Outcome.UNDONE}:
            reason = describe_reason(past, status)
            summary = f"It was rolled back{reason}. {describe_exposure(past.peak_weight, None)}"
        yield RolloutVerdict(
            attempt=past.number,
            outcome=past.outcome,
            is_harm=past.code in _HARM_CODES,
            summary=summary,
            cause=hide_passwords(past.cause),
            ended_at=past.ended_at or snapshot.now,
        )
    late = snapshot.follow_up
    if late.overturned and is_model(status.stable):
        yield RolloutVerdict(
            attempt=late.attempt,
            outcome="Overturned",
            is_harm=late.harm_proven,
            summary="Late labels contradict its promotion.",
            cause=late.overturned,
        )
    for gate in status.gates if is_model(status.candidate) else ():
        if gate.verdict == Verdict.HARM and gate.role != GateRole.OBSERVE:
            yield RolloutVerdict(
                attempt=status.attempt,
                outcome="InProgress",
                is_harm=True,
                summary=f"The gate `{gate.name}` proved harm.",
                cause=gate.message,
            )
