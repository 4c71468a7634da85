"""Selects the holds that an action releases. It waives a finding only if named or confirmed."""

from collections.abc import Callable, Collection, Sequence

from sluice_base.text import Phrase, Text
from sluice_core.api.holds import FINDING_KINDS, MAX_HOLD_TEXT, Hold, HoldKind
from sluice_core.errors import SpecError
from sluice_core.phase import ActionVerb
from sluice_judge.pair_evidence import Concern
from sluice_operator.rollout.findings import list_keys
from sluice_operator.rollout.follow_up import OVERTURNED
from sluice_operator.rollout.status import Status

Confirm = Callable[[Sequence[str]], None]
"""Shows the findings and missing proofs that an action would waive, and raises to cancel it."""
_EVIDENCE = FINDING_KINDS | {HoldKind.PROOF, HoldKind.OBJECTIVE, HoldKind.ANALYSIS}
_CONSENTS = frozenset({ActionVerb.PROMOTE, ActionVerb.RESUME})


class UnnamedFindingError(SpecError):
    """An action would have to waive a finding that its user has neither named nor confirmed."""


def choose_keys(
    status: Status,
    verb: ActionVerb,
    revision: str,
    named: Collection[str] | None,
    confirm: Confirm | None,
) -> tuple[str, ...] | None:
    """Return the keys for a user who may have read the status long ago.

    None leaves the choice to the controller, so that an action can be queued after another one.

    Args:
        status: The current status.
        verb: The action.
        revision: The revision to which it applies.
        named: The only findings to accept, each as `GATE` or `GATE/CONCERN`.
        confirm: None if no user is present.

    Raises:
        UnnamedFindingError: The action would not get past a finding.
    """
    holds = _list_holds(status, verb, revision)
    findings = [one for one in holds if one.kind in FINDING_KINDS]
    if named is not None:
        left = [one for one in findings if {*one.subjects, name_finding(one)}.isdisjoint(named)]
    else:  # consent to a step does not cover a finding, which may have appeared since
        is_awaited = any(one.needs_user and one not in findings for one in holds)
        left = findings if confirm is None or (is_awaited and verb in _CONSENTS) else []
    chosen = [one for one in holds if one not in left]
    if left and not (chosen and (confirm or named is not None)):
        raise UnnamedFindingError(_advise_naming(left), code="ActionIgnored")
    if confirm and (waived := [one.message for one in chosen if one.kind in _EVIDENCE]):
        confirm(waived)
    return tuple(one.key for one in chosen) or None


def _list_holds(status: Status, verb: ActionVerb, revision: str) -> list[Hold]:
    """Return what the action can release. The finding against a promotion is in no hold."""
    keys = list_keys(status, verb, revision)
    if status.follow_up and OVERTURNED in keys:
        message = status.follow_up.overturned[:MAX_HOLD_TEXT].rstrip(".")
        return [Hold(key=OVERTURNED, kind=HoldKind.FINDING, message=message)]
    return [one for one in status.holds if one.key in keys]


def name_finding(finding: Hold) -> str:
    """Return the name by which a script accepts a finding or a suspicion."""
    is_proven = finding.kind == HoldKind.FINDING
    concern = finding.key.rpartition("/")[2] if is_proven else Concern.SUSPECTED
    return "/".join((*finding.subjects, concern))


def _advise_naming(findings: Sequence[Hold]) -> Text:
    names, found = [*map(name_finding, findings)], "; ".join(one.message for one in findings)
    how = Phrase(cli=f"add `--findings {','.join(names)}`", python=f"pass `findings={names}`")
    return Text("{}. If you have reviewed this and want to continue, {}", found, how)
