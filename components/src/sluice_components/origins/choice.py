"""Chooses the window, the calendar features and the schedule from the losses at earlier origins."""

from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

import numpy as np
from sluice_package.history import Choice, Finding, Origin
from typing_extensions import override

from sluice_components.project.config import Project
from sluice_components.project.features import Unseen
from sluice_components.project.target import AUTO, Task

WINDOWS: Final = (90, 28)
MIN_ORIGINS: Final = 4
_SLACK, _LIMIT = 0.25, 5.0
"""A variant replaces the current one when its gains, in standard deviations and each less the
slack, add up to the limit. Source: Page 1954, Continuous inspection schemes."""
_DEVIATIONS: Final = np.array([0.02, 0.25])
"""Limits relative to the mean loss, so that a tiny gain never adds up and a growing one does."""
_MEDIAN_TO_DEVIATION: Final = 1.48
WEEKLY, MONTHLY = 7, 28
_NEGLIGIBLE_GAIN: Final = {WEEKLY: 0.02, MONTHLY: 0.05}


class Variant(NamedTuple):
    """The settings of a final fit."""

    days: int | None
    calendar: Literal["full", "cyclic"]

    @override
    def __str__(self) -> str:
        rows = "all rows" if self.days is None else f"the newest {self.days} days"
        return f"{rows} and the {self.calendar} calendar"


def list_variants(project: Project) -> list[Variant]:
    """Return the variants that a project allows. The first is used until there is evidence."""
    window, features = project.refit_window if project.refit else None, project.features
    calendar = features.resolve_calendar(has_classes=project.task is Task.CLASSIFICATION)
    first = short = Variant(None if window is None or window == "auto" else window.days, calendar)
    variants = [first]
    if project.refit and features.calendar == AUTO and features.dates:
        short = first._replace(calendar="cyclic")
        variants += [first._replace(calendar="full"), short]
    if window == AUTO and features.unseen is Unseen.IGNORE:
        variants += [short._replace(days=one) for one in WINDOWS]
    return list(dict.fromkeys(variants))


def choose_variant(variants: Sequence[Variant], origins: Sequence[Origin]) -> tuple[Variant, str]:
    """Return the variant after these origins, and the reason.

    The choice is replayed origin by origin. It changes after one large gain or many small ones,
    and a further change needs new evidence.
    """
    names = list(map(str, variants))
    tried = [one for one in origins if one.variant_losses.keys() >= set(names)]
    if len(tried) < MIN_ORIGINS:
        return variants[0], f"comparing others needs {MIN_ORIGINS} past periods"
    losses = np.array([[one.variant_losses[name] for name in names] for one in tried])
    current, since, why = 0, 0, ""
    for count in range(MIN_ORIGINS, len(tried) + 1):
        gains = losses[:count, [current]] - losses[:count]
        typical = _MEDIAN_TO_DEVIATION * np.median(np.abs(gains - np.median(gains, axis=0)), axis=0)
        limits = _DEVIATIONS * (losses[:count, current].mean() or 1.0)
        deviation = np.maximum(typical, gains[:-1].std(axis=0, ddof=1)).clip(*limits)
        sums = (gains[since:] / deviation - _SLACK)[::-1].cumsum(axis=0)
        if sums.max() > _LIMIT:
            back, best = divmod(int(sums.argmax()), len(names))
            means = losses[count - back - 1 : count].mean(axis=0)
            why = (
                f"its loss from {tried[count - back - 1].start} to {tried[count - 1].end} was"
                f" {means[best]:.4g}, against {means[current]:.4g} with {names[current]}"
            )
            current, since = best, count
    usual = f"no other window or calendar was clearly better in {len(tried)} past periods"
    return variants[current], why or usual


def build_choice(
    variants: Sequence[Variant], origins: Sequence[Origin], proofs: Sequence[Finding], spacing: int
) -> Choice:
    """Return the final fit's settings and the schedule, for rows that are `spacing` days apart."""
    variant, reasons = variants[0], []
    if len(variants) > 1:
        variant, why = choose_variant(variants, origins)
        reasons.append(f"The final fit uses {variant}, because {why}.")
    days, why = _choose_schedule(proofs)
    when = f"when new rows arrive, about every {spacing} days"
    reasons.append(f"Retrain {when if spacing > days else f'every {days} days, because {why}'}.")
    return Choice(
        window_days=variant.days, calendar=variant.calendar, every_days=days, reasons=tuple(reasons)
    )


def _choose_schedule(proofs: Sequence[Finding]) -> tuple[int, str]:
    """Refit less often once a gain is ruled out, and until a much larger one becomes possible."""
    days, why = WEEKLY, "the history cannot show yet whether fewer refits would be enough"
    for one in proofs:
        if one.low is None or one.loss is None:
            continue
        if -one.low < _NEGLIGIBLE_GAIN[days]:
            days, why = MONTHLY, f"refits reduced the loss by at most {max(-one.low, 0):.1%}"
        else:
            days, why = WEEKLY, f"refits changed the loss by {one.loss:+.1%} and may gain more"
    return days, why
