"""Chooses the window, the calendar features and the schedule from the losses at earlier origins."""

from collections.abc import Iterator, Sequence
from typing import Final, Literal, NamedTuple

import numpy as np
from sluice_package.history import Choice, Finding, Origin

from sluice_components.project.config import Project
from sluice_components.project.features import Unseen
from sluice_components.project.target import AUTO

WINDOWS: Final = (90, 28)
MIN_ORIGINS: Final = 3
_HALF_LIFE: Final = 26
"""The number of origins after which a loss counts half."""
_MIN_GAIN, _ERRORS = 0.01, 1.0
"""A change must reduce the loss by this share, and by this many standard errors."""
WEEKLY, MONTHLY = 7, 28


class Variant(NamedTuple):
    """The settings of a final fit."""

    days: int | None
    calendar: Literal["full", "cyclic"]

    def __str__(self) -> str:
        rows = "all rows" if self.days is None else f"the newest {self.days} days"
        return f"{rows}, {self.calendar} calendar"


def list_variants(project: Project) -> list[Variant]:
    """Return the variants that a project allows. The first is used until there is evidence."""
    window, stated = project.refit_window, project.features.calendar
    days = None if window is None or isinstance(window, str) else window.days
    first = Variant(days if project.refit else None, "cyclic" if stated == "cyclic" else "full")
    if not project.refit:
        return [first]
    other = (
        first._replace(calendar="cyclic") if stated == AUTO and project.features.dates else first
    )
    may_forget = window == AUTO and project.features.unseen is Unseen.IGNORE
    shorter = [other._replace(days=one) for one in WINDOWS] * may_forget
    return list(dict.fromkeys([first, other, *shorter]))


def choose_variant(variants: Sequence[Variant], origins: Sequence[Origin]) -> tuple[Variant, str]:
    """Return the variant after these origins, and the reason.

    The choice is replayed origin by origin, and changes only for a clear gain. It therefore
    neither flaps nor depends on when the project was trained.
    """
    names = list(map(str, variants))
    tried = [one for one in origins if one.variant_losses.keys() >= set(names)]
    if len(tried) < MIN_ORIGINS:
        return variants[0], f"a choice needs {MIN_ORIGINS} past periods, but there are {len(tried)}"
    losses, current = np.array([[one.variant_losses[n] for n in names] for one in tried]), 0
    for count in range(MIN_ORIGINS, len(tried) + 1):
        weights = 0.5 ** (np.arange(count)[::-1] / _HALF_LIFE)
        weights /= weights.sum()
        means = weights @ losses[:count]
        gains = losses[:count, [current]] - losses[:count]
        variance = weights @ np.square(gains - weights @ gains) / (count - 1)
        is_clear = weights @ gains > np.maximum(_ERRORS * variance**0.5, _MIN_GAIN * means[current])
        current = int(np.where(is_clear, means, np.inf).argmin()) if is_clear.any() else current
    other = min((one for one in range(len(names)) if one != current), key=means.__getitem__)
    finding = "the lowest loss" if means[current] <= means[other] else "no clearly higher loss"
    return variants[current], (
        f"it had {finding} in {len(tried)} past periods: {means[current]:.4g}, against"
        f" {means[other]:.4g} for {names[other]}"
    )


def build_choice(variants: Sequence[Variant], origins: Sequence[Origin], proof: Finding) -> Choice:
    """Return the settings of this run's final fit, and the schedule."""
    variant, reasons = variants[0], []
    if len(variants) > 1:
        variant, why = choose_variant(variants, origins)
        reasons.append(f"The final fit uses {variant}, because {why}.")
    days, why = next(_list_schedules(proof))
    return Choice(
        window_days=variant.days,
        calendar=variant.calendar,
        every_days=days,
        reasons=(*reasons, f"Retrain every {days} days, because {why}."),
    )


def _list_schedules(proof: Finding) -> Iterator[tuple[int, str]]:
    """Only a bound rules out a gain, and it moves slowly, so the schedule rarely changes."""
    if proof.loss is None or proof.low is None or proof.margin is None:
        yield WEEKLY, "the history cannot show yet whether fewer refits would be enough"
    elif proof.low > -proof.margin / 2:
        yield MONTHLY, f"refits reduced the loss by at most {max(-proof.low, 0):.1%}"
    else:
        yield WEEKLY, f"refits may reduce the loss by up to {-proof.low:.0%}"
