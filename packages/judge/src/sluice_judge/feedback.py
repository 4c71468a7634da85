"""Test of one value per user: their clicks, their revenue or their mean rating.

It is the normal mixture of `unbounded_mean`, because the exact test for bounded values treats a
rating of 4 as a mix of 1s and 5s, and needs many times the users. Ratings are measured from the
bottom of their scale, so that a margin means the same for 1 to 5, for 0 to 4 and for -1 to 1.
"""

from dataclasses import dataclass, replace

from sluice_core.api.gate import PerUser
from sluice_core.message import Message
from sluice_core.text import format_count
from sluice_core.types import Arm, KpiSums, Window
from typing_extensions import override

from sluice_judge.counts import Worths
from sluice_judge.evidence import Evidence
from sluice_judge.formatting import format_adjusted_ratio
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.sequential_test import EvidenceUpdate
from sluice_judge.unbounded_mean import (
    MIN_EFFECTIVE_SIZE,
    UnboundedMeanTest,
    compute_effective_size,
    compute_variance,
)

MIN_USERS_FOR_HARM = 30
MAX_OUTSIDE_SHARE = 0.05
"""With more values out of range, the scale is wrong, and clipping would hide a difference."""
_NONE = Arm(total=0, bad=0)


@dataclass(frozen=True, slots=True)
class FeedbackTest(UnboundedMeanTest):
    """The evidence has the sums of the values above the bottom of the scale."""

    @override
    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        what = _NOUNS[PerUser(test.per_user)]
        if not (evidence.worth and evidence.feedback and evidence.feedback.total):
            text = f"{what}: no event {test.detail} of a user's first request yet"
            return Message("NoFeedbackYet", text.replace(" after ", " within "), metric=test.metric)
        stable, candidate = (
            (one.total / max(one.count, 1) + _find_bottom(test), one.count)
            for one in evidence.worth
        )
        effect = self.effect(test, evidence)
        text = f"{what}: candidate {_format_mean(*candidate)} vs stable {_format_mean(*stable)}"
        text += f", {format_adjusted_ratio(effect)}" if effect.est else ""
        return Message(
            "FeedbackSummary",
            text,
            metric=test.metric,
            candidate=candidate,
            stable=stable,
            effect=effect,
        )

    @override
    def _estimate_variances(self, test: GateHypotheses, worth: Worths) -> tuple[float, float]:
        """Harm needs no feedback from the candidate's users, because its absence is the harm.

        Ratings get the variance of one more extreme value, as a sample can lack the rare ones.
        """
        users = min(one.count for one in worth)
        if users < MIN_USERS_FOR_HARM or compute_effective_size(worth[0]) < MIN_EFFECTIVE_SIZE:
            return 0.0, 0.0
        is_rating = test.per_user != PerUser.SUM
        size = (test.highest or 0.0) - _find_bottom(test) if is_rating else _mean(worth[0])
        variance = max(map(compute_variance, worth)) + size**2 / users
        return variance * (compute_effective_size(worth[1]) >= MIN_EFFECTIVE_SIZE), variance

    @override
    def _change(self, test: GateHypotheses, evidence: Evidence, window: Window) -> EvidenceUpdate:
        assert window.worth
        stable, candidate = (_shift(one, _find_bottom(test)) for one in window.worth)
        shifted = replace(window, worth=(stable, candidate))
        change = UnboundedMeanTest._change(self, test, evidence, shifted)  # noqa: SLF001 - `super()` fails with slots
        old, new = evidence.feedback or _NONE, window.feedback or _NONE
        feedback = Arm(total=old.total + new.total, bad=old.bad + new.bad)
        return EvidenceUpdate(
            fields={**change.fields, "feedback": feedback},
            log_harm=change.log_harm,
            log_safe=min(change.log_safe, 0.0) if _is_misread(feedback) else change.log_safe,
        )


_NOUNS = {
    PerUser.SUM: "feedback per user",
    PerUser.MEAN: "mean rating",
    PerUser.MEAN_OF_ALL: "mean rating with unrated requests as the lowest",
}


def describe_range_problem(evidence: Evidence) -> str:
    """Return why the gate cannot be Safe with the values that it receives, or ""."""
    if not (found := evidence.feedback) or not _is_misread(found):
        return ""
    text = (
        f"{found.bad:,} of {found.total:,} values are out of range, so safety cannot be proven; set"
        " kpi.lowest and kpi.highest to the scale of the ratings, with perUser: Mean"
    )
    return Message("FeedbackOutOfRange", text, outside=found.bad, total=found.total)


def _is_misread(feedback: Arm) -> bool:
    return feedback.bad > MAX_OUTSIDE_SHARE * feedback.total


def _find_bottom(test: GateHypotheses) -> float:
    return 0.0 if test.per_user == PerUser.SUM else test.lowest or 0.0


def _mean(sums: KpiSums) -> float:
    return sums.total / sums.count


def _shift(sums: KpiSums, bottom: float) -> KpiSums:
    return KpiSums(
        count=sums.count,
        total=max(sums.total - sums.count * bottom, 0.0),
        squares=max(sums.squares - 2 * bottom * sums.total + sums.count * bottom**2, 0.0),
    )


def _format_mean(mean: float, users: int) -> str:
    return f"{mean:.3g} ({format_count(users, 'user')})" if users else "has no users"
