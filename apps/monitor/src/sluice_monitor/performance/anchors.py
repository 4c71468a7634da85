"""Keeps the baselines of earlier revisions, so that small losses cannot add up unnoticed."""

import math
from collections.abc import Collection
from typing import Final

from pydantic import BaseModel, ConfigDict, Field
from sluice_package.holdout_measures import Measure

PROOF_ERRORS: Final = 3
"""Standard errors by which a baseline must be better, so that a lucky one becomes no anchor."""


class Anchor(BaseModel):
    """The baseline of one measure in an earlier revision."""

    model_config = ConfigDict(frozen=True)

    revision: str
    measure: Measure


class Anchors(BaseModel):
    """The anchor of each measure, by its name."""

    model_config = ConfigDict(frozen=True)

    task: str = ""
    """The target and the goal. Baselines of another task are not comparable."""
    earlier: dict[str, Anchor] = Field(default_factory=dict)
    confirmed: dict[str, Measure] = Field(default_factory=dict)
    """The current revision's baselines that its labels have met at some time."""

    def find_stricter(self, measure: Measure) -> Anchor | None:
        """Return the measure's anchor if that is better than the model's own baseline."""
        anchor = self.earlier.get(measure.name)
        return anchor if anchor and _rank(anchor.measure) > _rank(measure) else None

    def hand_over(self, revision: str, reported: Collection[str]) -> "Anchors":
        """Return the anchors for the successor of a revision.

        An anchor moves up to a clearly better baseline. It is released only if the loss of its
        measure is `reported` by an alarm, because otherwise every successor would repeat it.
        """
        earlier = dict(self.earlier)
        for name, measure in self.confirmed.items():
            if name not in earlier or _is_better(measure, earlier[name].measure):
                earlier[name] = Anchor(revision=revision, measure=measure)
        kept = {name: one for name, one in earlier.items() if name not in reported}
        return Anchors(task=self.task, earlier=kept)

    def inherit(self, other: "Anchors", revision: str, reported: Collection[str]) -> "Anchors":
        """Repeat the hand-over from a predecessor, whose labels have arrived since."""
        if not other.task or other.task != self.task:
            return self
        handed = other.model_copy(update={"earlier": self.earlier}).hand_over(revision, reported)
        return self.model_copy(update={"earlier": handed.earlier})


def _rank(measure: Measure) -> float:
    if measure.is_share:
        return measure.value
    return -measure.value if measure.is_loss else -abs(measure.value - 1)


def _is_better(new: Measure, old: Measure) -> bool:
    variance = sum(one.variance / one.rows / one.scale**2 for one in (new, old))
    return _rank(new) - _rank(old) > PROOF_ERRORS * math.sqrt(variance)
