"""Report the assumptions of a gate that its own counts contradict, or cannot check."""

from math import nan

import numpy as np
from sluice_core.api.metric import LABEL_METRICS
from sluice_core.message import Message
from sluice_core.types import Verdict

from sluice_judge.bursts import find_burst_size
from sluice_judge.e_values import log_e_value
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import (
    ABSOLUTE,
    DETECTION,
    ERROR,
    PAIRED,
    REJECTIONS,
    GateHypotheses,
)
from sluice_judge.late_harm import SUSPICIOUS_E
from sluice_judge.registry import choose_test

_SLACK = 1.5
"""The measured size is noisy, so it must exceed `max_burst` by this factor."""


def describe_bursts(test: GateHypotheses, evidence: Evidence) -> str:
    """Return a warning if bursts weaken the gate's error rates, or an empty string."""
    size = find_burst_size(evidence.bursts)
    if size is None:
        return ""
    found = f"failures occur in bursts of about {size:.0f}"
    if size > _SLACK * test.max_burst:
        text = (
            f"{found}, above maxBurst {test.max_burst}, so false verdicts are more likely than"
            " configured; raise maxBurst"
        )
        return Message("BurstsAboveLimit", text, size=size, limit=test.max_burst)
    if test.comparison == ABSOLUTE or test.kind == REJECTIONS:
        text = (
            f"{found}, so an early Safe verdict is provisional; with confirmBursts, a rollout that"
            " waits for this gate needs more requests before the promotion"
        )
        return Message("BurstsWeakenSafety", text, size=size)
    return ""


def describe_scope(test: GateHypotheses, evidence: Evidence) -> str:
    """Return the limit of a quality verdict on split traffic that does not count days."""
    is_split = test.kind in LABEL_METRICS and test.comparison != PAIRED
    if not is_split or evidence.verdict is Verdict.INCONCLUSIVE:
        return ""
    return "the verdict covers only the observed period, and other days may differ"


def is_safety_withheld(test: GateHypotheses, e_harm: float) -> bool:
    """Return whether recent windows point to harm too strongly for a Safe verdict."""
    return test.detects_late_harm and e_harm > SUSPICIOUS_E


def describe_hidden_loss(test: GateHypotheses, evidence: Evidence) -> str:
    """Return the loss beyond the margin that only the unclipped errors show, or ""."""
    if not evidence.unclipped or evidence.verdict is Verdict.HARM:
        return ""
    stable, candidate = (one.total / one.count if one.count else nan for one in evidence.unclipped)
    limit = test.margin if test.comparison == ABSOLUTE else test.margin * stable
    text = (
        f"the Safe verdict is withheld, because the mean error is {candidate:.4g} without"
        f" error.highest, and the limit is {limit:.4g}"
    )
    return Message("ClippedLoss", text, mean=candidate, limit=limit) if candidate > limit else ""


def describe_change(test: GateHypotheses, evidence: Evidence) -> str:
    """Return a warning if the verdict rests on recent windows and not on the totals."""
    if not test.detects_late_harm or evidence.looks_once:
        return ""
    if evidence.verdict is Verdict.HARM and not _do_totals_show_harm(test, evidence):
        text = "the candidate became worse during the rollout, so the totals understate the harm"
        return Message("LateHarm", text)
    is_open = evidence.verdict is Verdict.INCONCLUSIVE and evidence.e_safe * test.alpha_safe >= 1
    if is_open and is_safety_withheld(test, evidence.e_harm):
        return Message(
            "HarmSuspected", "the Safe verdict is withheld while recent results suggest harm"
        )
    return ""


def _do_totals_show_harm(test: GateHypotheses, evidence: Evidence) -> bool:
    """Return whether all windows together point to harm. If that is unknown, assume so."""
    if evidence.paired:
        has_estimate = evidence.samples and test.kind != DETECTION
        return not has_estimate or evidence.paired.loss > test.tolerance
    if evidence.layers:
        return True
    if any(evidence.harm):
        return bool(log_e_value(np.array([evidence.harm]))[0] > 0)
    estimate = choose_test(test).effect(test, evidence).est
    if estimate is None:
        return True
    if test.kind != ERROR:
        return estimate < 1
    limits = {ABSOLUTE: test.margin, PAIRED: test.tolerance}
    return estimate > limits.get(test.comparison, test.harm_ratio)
