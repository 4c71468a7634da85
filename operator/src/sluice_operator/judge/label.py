"""Whether the labels speak of what the revisions predict at all.

Labels that match neither revision make both wrong on everything, and so alike: every test that
compares them would call any candidate safe. They come of another spelling, of request ids that
belong to something else, or of numbers that no model hits to the last digit.
"""

from sluice_operator.judge.evidence import Evidence
from sluice_operator.judge.hypothesis import ABSOLUTE, ACCURACY, GateHypotheses
from sluice_operator.message import Message
from sluice_operator.types import Window

LEAST_MATCHED = 0.05
"""Share of labelled predictions that must be right before labels can prove safety."""
_FEW = 20
"""Labels below which nothing is said: three models of four that are wrong on 60 % would be."""


def count_matches(evidence: Evidence, window: Window) -> tuple[int, int]:
    """Labels since safety was last restarted, and those that a revision has predicted.

    Of pairs those count that either revision has right; of split traffic the answers of both.
    """
    labelled, right = evidence.labels
    if (pairs := window.pairs) is not None:
        return labelled + pairs.total, right + pairs.total - pairs.both_wrong
    for arm in (window.stable, window.candidate):
        if arm is not None:
            labelled, right = labelled + arm.total, right + arm.total - arm.bad
    return labelled, right


def are_compared(test: GateHypotheses) -> bool:
    """Whether the test calls a candidate safe for being right as often as stable.

    An Absolute one asks for a share of right answers that the user has written down.
    """
    return test.kind == ACCURACY and test.comparison != ABSOLUTE


def is_mismatch(labels: tuple[int, int]) -> bool:
    """Whether both revisions are wrong on nearly everything."""
    labelled, right = labels
    return right < LEAST_MATCHED * labelled


def describe_mismatch(test: GateHypotheses, evidence: Evidence) -> str:
    """Why the labels cannot prove safety, in words; empty where they can, or are few."""
    labelled, right = evidence.labels
    if not are_compared(test) or labelled < _FEW or not is_mismatch(evidence.labels):
        return ""
    text = (
        f"the labels match neither revision: {labelled - right:,} of {labelled:,} are other than"
        " predicted, so they cannot prove safety; check how labels are written, and whether their"
        " request ids are those of the answers"
    )
    return Message("LabelMismatch", text, wrong=labelled - right, labelled=labelled)
