"""Decides what the labels of earlier revisions mean for the stable one. Performs no I/O.

The newest revision whose labels allow a verdict speaks for those that have none yet. Its decay is
an alarm only if it was unknown when the stable revision was promoted. Otherwise every release
would repeat the incident until its own labels arrive.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from sluice_core.api.modelmonitor import (
    EARLIER_DECAYED,
    MAX_EARLIER,
    NOT_PROVEN,
    EarlierRevisionStatus,
    SegmentState,
    Signal,
)

from sluice_monitor.assessment import Assessment
from sluice_monitor.finding import Finding
from sluice_monitor.state import EarlierRevision, MonitorState

MIN_OVERRULING_LABELS: Final = 300
"""With fewer labels, the absence of an alarm says little about a predecessor's decay."""
EARLIER_CAUSE: Final = "earlier revision"
_FEW_LABELS: Final = frozenset({"NoLabels", "TooFewLabels"})
_UNDECIDED: Final = frozenset({"Inconclusive", "BaselineOutdated", "NoBaseline", "LargeErrors"})
"""Reasons that remain although the labels are evaluated."""


def add_earlier(found: Assessment, state: MonitorState) -> Assessment:
    """Return the assessment of the stable revision with the results of earlier ones."""
    labelled = (one for one in reversed(state.earlier.values()) if one.labels)
    findings = (
        _combine(one, state) if one.signal is Signal.DECAY else one for one in found.findings
    )
    earlier = tuple(map(_build_status, labelled))[:MAX_EARLIER]
    return replace(found, findings=tuple(findings), earlier=earlier)


def _combine(own: Finding, state: MonitorState) -> Finding:
    if (own.alarm and not own.is_minor) or own.reason == "CatchingUp":
        return own
    ancestors = state.list_ancestors(state.predecessor)
    decayed = _list_decayed(ancestors, own, state.performance.labels.count)
    if decayed and not own.alarm:
        return _report_decay(decayed, own, state)
    latest = next((one for one in ancestors if _is_evaluated(one.decay)), None)
    if latest is None or own.reason not in _FEW_LABELS:
        return own
    said = f"{_name(latest)}: {latest.decay.message}"
    if latest.decay.alarm or latest.decay.is_suspected:
        message = f"{state.model} has too few labels, and may be affected like {said}"
        return replace(own, reason=NOT_PROVEN, message=message)
    message = f"{state.model} has too few labels so far. The latest are for {said}"
    return replace(own, message=message, is_overruled=True)


def _list_decayed(
    ancestors: Sequence[EarlierRevision], own: Finding, labels: int
) -> list[EarlierRevision]:
    """Return the revisions with a major decay that no later one has overruled, newest first."""
    later, found = [(own, labels)], []
    for one in ancestors:
        if one.found_under and not any(_overrules(*each, one) for each in later):
            found.append(one)
        later.append((one.decay, one.labels))
    return found


def _overrules(decay: Finding, labels: int, decayed: EarlierRevision) -> bool:
    if decay.is_over:
        return labels >= min(MIN_OVERRULING_LABELS, decayed.labels)
    return decay.reason in _UNDECIDED and 2 * labels >= decayed.labels


def _is_evaluated(decay: Finding) -> bool:
    return decay.alarm or decay.is_over or decay.is_suspected or decay.reason in _UNDECIDED


def _report_decay(decayed: Sequence[EarlierRevision], own: Finding, state: MonitorState) -> Finding:
    """Report the newest decay. It is known if its revision was stable during an earlier alarm."""
    newest, found_under = decayed[0], ""
    for one in reversed(decayed):
        covered = state.list_ancestors(found_under)
        if found_under != state.revision and all(each is not one for each in covered):
            found_under = one.found_under
    if found_under == state.revision:
        return Finding(
            signal=Signal.DECAY,
            alarm=True,
            reason=EARLIER_DECAYED,
            message=f"Late labels show decay of {_name(newest)}. {state.model} may be affected"
            f" too: its own labels do not rule that out yet. {_quote(newest)}",
            causes={EARLIER_CAUSE: max(newest.decay.causes.values(), default=1)},
        )
    if own.is_over or own.is_suspected:
        return own
    message = (
        f"{state.model} was promoted after decay was found, and labels do not show yet whether it"
        f" is better. {_quote(newest)}"
    )
    if own.reason not in _FEW_LABELS:
        return replace(own, message=f"{own.message} {message}")
    return replace(own, reason=EARLIER_DECAYED, message=message)


def _name(one: EarlierRevision) -> str:
    return f"{one.model or one.revision}, which served until {one.until:%Y-%m-%d}"


def _quote(one: EarlierRevision) -> str:
    return f"{one.model or one.revision}: {one.decay.message}"


def _build_status(one: EarlierRevision) -> EarlierRevisionStatus:
    states = {True: SegmentState.ALARM, False: SegmentState.OK, None: SegmentState.UNPROVEN}
    return EarlierRevisionStatus(
        revision=one.revision,
        model=one.model,
        until=one.until,
        labels=one.labels,
        state=SegmentState.SUSPECTED if one.decay.is_suspected else states[one.decay.alarm],
        message=one.decay.message,
    )
