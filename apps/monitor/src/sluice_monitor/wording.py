"""The wording of the monitor's messages about drift and about a model's baseline.

A baseline is a package, a sample or the first logs.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sluice_base.text import join_names
from sluice_core.api.modelmonitor import ColumnStatus
from sluice_core.api.server import Server
from sluice_package.bins import MISSING
from sluice_package.shares import NEW_CATEGORIES

from sluice_monitor.column_drift import Change

MAX_NAMES: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """The parts of findings that depend on the baseline. The defaults are for a model package."""

    baseline: str = "the model package"
    baseline_rows: str = "hold-out rows"
    in_training: str = "in training"
    on_holdout: str = "on the hold-out"
    rows_needed: str = "rows are needed"
    are_rejected: str = "are rejected as invalid"
    were_rejected: str = "were rejected for violating the model's input schema"
    cycle_advice: str = (
        "set `time` in sluice.yaml and retrain, so that the package records its usual variation"
    )
    cannot_reach: str = "the model servers cannot reach"


PACKAGE: Final = Terms()
_SAMPLE: Final = Terms(
    baseline="the sample",
    baseline_rows="sample rows",
    in_training="in the sample",
    on_holdout="in the sample",
    are_rejected="do not match model.sample",
    were_rejected="do not match model.sample",
    cycle_advice="extend monitor.warmUp, or add the input to monitor.ignoreColumns",
)
_LOGS: Final = Terms(
    baseline="the first logs",
    baseline_rows="baseline rows",
    on_holdout="in the first logs",
    rows_needed="rows are needed after those of the baseline",
    cannot_reach="the application's logs do not reach",
)


def choose_terms(server: Server | None) -> Terms:
    """Return the terms for a revision, given its server if it is the user's own."""
    if server is None:
        return PACKAGE
    return _SAMPLE if server.is_relayed else _LOGS


def format_change(change: Change, where: str, new_categories: Mapping[str, int]) -> str:
    """Format a change, as in `31.0% of 2,400 rows are above 17 (10.0% in training)`."""
    which = change.share
    if which == NEW_CATEGORIES and new_categories:
        which += " such as " + ", ".join(map(repr, [*new_categories][:MAX_NAMES]))
    now = f"{change.observed:.1%} of {change.rows:,} rows are {which}"
    return f"{now} ({change.expected:.1%} {where})"


def format_drift(drifted: Sequence[ColumnStatus]) -> str:
    """Describe the first drifted column in full, and list the others by name."""
    first, *others = drifted
    also = f"; also {format_names([one.name for one in others])}" if others else ""
    again = " again, possibly with the season" * first.seasonal
    return f"{first.name} has drifted{again}: {first.message}{also}"


def format_refusals(change: Change, columns: Mapping[str, int], terms: Terms) -> str:
    """Describe how many rows were rejected, and because of which columns."""
    refused = int(change.counts[MISSING])
    names = format_names(sorted(columns, key=lambda name: -columns[name]))
    cause = f", most recently in {names}" if refused and names else ""
    return f"{refused:,} of {change.rows:,} rows {terms.were_rejected}{cause}"


def format_names(names: Sequence[str]) -> str:
    """List the first few names, and count the rest."""
    return join_names(names, MAX_NAMES)
