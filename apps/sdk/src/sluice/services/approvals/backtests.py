"""Tells an approver how a model did in its backtests."""

from dataclasses import replace
from typing import Final, NamedTuple

from sluice_core.text import format_count
from sluice_ledger.monitoring import DocumentKind

from sluice.services.approvals.results import ApprovalRequest, format_time
from sluice.services.backtest.submissions import Submission, read_submissions, skip_if_untrusted
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_message

_NO_LEDGER: Final = frozenset({"LedgerNotFound", "NotInstalled", "ComponentNotInstalled"})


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
