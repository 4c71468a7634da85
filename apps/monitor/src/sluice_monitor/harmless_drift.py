"""Identifies drift that cannot affect predictions, which is reported without an alarm."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import numpy as np
from sluice_core.api.modelmonitor import ColumnStatus, rank_column
from sluice_core.api.monitor import Monitor
from sluice_package.bins import MISSING, NumberBins
from sluice_package.reference import CONFIDENCE, Reference

from sluice_monitor.column_drift import Change
from sluice_monitor.performance.alarm import MINOR_FACTOR

NEGLIGIBLE_IMPORTANCE: Final = 0.01
MAX_NEGLIGIBLE_TOTAL: Final = 0.02
"""The total importance at which negligible inputs matter in combination."""


def find_negligible(inputs: Sequence[ColumnStatus], importances: Mapping[str, float]) -> set[str]:
    """Return the drifted inputs whose importance is known and negligible."""
    drifted = {one.name: importances.get(one.name, 1) for one in inputs if one.alarm}
    negligible = {name: share for name, share in drifted.items() if share < NEGLIGIBLE_IMPORTANCE}
    return set(negligible) if sum(negligible.values()) < MAX_NEGLIGIBLE_TOTAL else set()


def is_slight(reference: Reference, name: str, change: Change, spec: Monitor) -> bool:
    """Return whether predictions or confidences moved much less than the model's usual error.

    Many confidences that move from 0.996 to 0.993 are a large share of the rows, but a tiny
    distance. The distance is the area between the two distribution functions (Wasserstein).
    """
    if reference.performance is None or reference.performance.is_outdated:
        return False
    bins, distance = reference.answers[name], change.size
    if isinstance(bins, NumberBins):
        tails = change.differences[1:-1]
        below, above = tails[[0, -1]]
        distance = float(np.diff(bins.edges) @ (tails[1:] + tails[:-1])) / 2
        if name == CONFIDENCE:
            distance += below * bins.edges[0] + above * (1 - bins.edges[-1])
        elif below + above + change.differences[MISSING] > spec.min_drift:
            return False  # a number outside the known range can be any distance away
    return bool(distance < MINOR_FACTOR * spec.min_decay * reference.performance.loss)


def mark_informational(
    columns: Sequence[ColumnStatus], names: Collection[str]
) -> tuple[ColumnStatus, ...]:
    """Turn the alarms of the named columns into information, and rank all columns again."""
    changes = {"alarm": False, "informational": True}
    marked = (one.model_copy(update=changes) if one.name in names else one for one in columns)
    return tuple(sorted(marked, key=rank_column))
