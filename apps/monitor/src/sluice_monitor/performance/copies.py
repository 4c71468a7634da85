"""Measures how often the latest labelled rows repeat, with the check that gates use."""

from typing import Final

import numpy as np
from sluice_judge.validity.copies import count_distinct
from sluice_judge.validity.rows import LabelledRows
from sluice_ledger.fit import LatestLabels

from sluice_monitor.performance.scores import parse_amount

RECOUNT_SHARE: Final = 0.1
"""The latest labels are read again once this share of them is new."""


def count_repeats(found: LatestLabels) -> float:
    """Return how many labelled rows there are for each distinct one."""
    parse, kind = (parse_amount, float) if found.is_numeric else (str, object)
    labels, predictions = (
        np.array(list(map(parse, one)), dtype=kind) for one in (found.labels, found.predictions)
    )
    rows = LabelledRows(labels, predictions, np.array(found.confidences, dtype=float))
    if found.is_numeric:
        rows = rows.take(np.flatnonzero(~np.isnan(labels - predictions)))
    distinct = len(rows.labels) and count_distinct([rows])
    return len(rows.labels) / distinct if distinct else 1.0
