"""Turns the losses at rolling origins into verdicts, or into the reason why there is none."""

from collections.abc import Iterator, Sequence
from datetime import timedelta
from typing import Final

import numpy as np
from sluice_core.api.metric import Metric
from sluice_judge.period_losses import MIN_PERIODS, compare_periods
from sluice_judge.policy import choose_accuracy_margin, get_default_margin
from sluice_package.history import Cause, Finding, History, Origin

from sluice_components.origins.fits import METRIC_NAMES
from sluice_components.origins.timeline import Timeline
from sluice_components.project.config import Project

_SETTLING: Final = timedelta(days=28)
"""Late labels and corrections may change the newest rows for this long, plus the label delay."""
_AFTER_GAP: Final = 3
"""The origins that must follow a gap."""


def judge_refits(origins: Sequence[Origin], metric: Metric) -> Finding:
    """Compare refitting with keeping the older fit."""
    pairs = [(one.older_loss, one.loss) for one in origins]
    return _judge(pairs, metric, "a refit", "an older fit")


def judge_change(origins: Sequence[Origin], champion: History, metric: Metric) -> Finding:
    """Compare a recipe with the champion's, if possible with the same window and calendar."""
    known = {(one.start, one.end): one for one in champion.origins}
    pairs = [
        (old.variant_losses.get(one.variant, old.loss), one.loss)
        for one in origins
        if (old := known.get((one.start, one.end)))
    ]
    return _judge(pairs, metric, "this recipe", "the champion's")


def _judge(
    pairs: Sequence[tuple[float | None, float | None]], metric: Metric, new: str, old: str
) -> Finding:
    known = np.array([one for one in pairs if None not in one], dtype=float).reshape(-1, 2)
    if len(known) < MIN_PERIODS:
        message = (
            f"comparing {new} with {old} needs {MIN_PERIODS} past periods of at least a week, but"
            f" the table allows only {len(known)}"
        )
        return Finding(cause=Cause.SHORT_HISTORY, message=message, periods=len(known))
    (stable, candidate), margin = known.T, get_default_margin(metric)
    if metric is Metric.ACCURACY and stable.any():  # this margin is absolute
        margin = choose_accuracy_margin(stable.mean(), None) / stable.mean()
    found, wins = compare_periods(stable, candidate, margin), int((candidate <= stable).sum())
    figures = {"loss": found.loss, "low": found.low, "high": found.high, "margin": margin}
    message = (
        f"{new} was at least as good as {old} in {wins} of {len(known)} past periods; its"
        f" {METRIC_NAMES[metric]} was {candidate.mean():.4g} against {stable.mean():.4g}, a change"
        f" of at most {found.high:+.1%} with a margin of {margin:.1%}"
    )
    return Finding.model_validate(
        {"verdict": found.verdict.value, "message": message, "periods": len(known), "wins": wins}
        | {name: round(float(value), 6) for name, value in figures.items()}
    )


def list_obstacles(
    timeline: Timeline, origins: Sequence[Origin], champion: History | None, *, is_same: bool
) -> Iterator[Finding]:
    """Yield each reason why the origins prove nothing about this run, whatever their losses."""
    if champion and champion.periods and champion.periods[0].start <= timeline.start:
        changed = timeline.find_first_change(champion, with_inputs=is_same)
        if changed < champion.periods[-1].end - _SETTLING - timeline.project.known_after:
            message = f"the rows from {changed} on differ from those of the champion's training"
            yield Finding(cause=Cause.REWRITTEN_ROWS, message=message)
    for one in origins:
        if one.error:
            message = f"the recipe fails on the rows that were known on {one.start} ({one.error})"
            yield Finding(cause=Cause.FIT_FAILED, message=message)
    gap = timeline.find_last_gap()
    if gap and sum(one.start >= gap[1] for one in origins) < _AFTER_GAP:
        message = (
            f"the table has no rows between {gap[0]} and {gap[1]}, and a proof needs"
            f" {_AFTER_GAP} periods after that gap"
        )
        yield Finding(cause=Cause.GAP, message=message)


def list_unsupported(project: Project) -> Iterator[Finding]:
    """Yield each setting with which the packaged model is not what the origins simulate."""
    settings = {
        "the packaged model lacks the newest rows; set `refit: true`": not project.refit,
        "the packaged model lacks the newest rows; remove `reserve`": project.reserve
        and not project.reserve_key,
        "`tune` chooses the parameters with later labels; copy them to `estimator`": project.tune,
        "`features.select` uses later labels; list the selected features": project.features.select,
        "past fits cannot include the rows from `reviewed`": project.reviewed,
        "past fits cannot run the steps with `after: split`": project.filters_training_rows,
    }
    return (Finding(cause=Cause.UNSUPPORTED, message=text) for text, on in settings.items() if on)
