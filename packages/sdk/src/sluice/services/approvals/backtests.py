"""Tells an approver how a model did in its backtests."""

from typing import Final

from sluice_core.text import format_count

from sluice.services.approvals.results import ApprovalRequest, format_time
from sluice.services.backtest.submissions import read_submissions
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.error_messages import KNOWN_ERRORS, format_message

_NO_LEDGER: Final = frozenset({"LedgerNotFound", "NotInstalled", "ComponentNotInstalled"})


def describe_backtests(target: Target, request: ApprovalRequest) -> str:
    """Return the model's latest result with the verdicts before it, or "" if it has none."""
    if request.stable is None:
        return ""
    try:
        with choose_installation(target).open_ledger("audit") as ledger:
            known, _ = read_submissions(ledger, request.deployment)
    except KNOWN_ERRORS as error:
        is_absent = getattr(error, "code", "") in _NO_LEDGER
        return "" if is_absent else f"Backtests cannot be read: {format_message(error)}"
    wanted = request.digest or request.model.uri
    if not (own := [one for one in known if wanted in {one.candidate, one.model}]):
        return ""
    *earlier, last = own
    text = f"{last.summary} It ran on {format_time(last.at)}, as submission {last.number}."
    if request.stable.digest not in {"", last.stable}:
        text = f"Against an earlier stable model: {text}"
    verdicts = ", ".join(one.verdict for one in earlier)
    return (
        f"{text} {format_count(len(earlier), 'earlier backtest')}: {verdicts}." if earlier else text
    )
