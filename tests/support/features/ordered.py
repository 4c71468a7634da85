"""The oracle's events in several files, with a sequence, a position and an end."""

import random
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
from sluice_features.definition import ROW_POSITION, ViewSpec

from support.features import oracle

TYPES = oracle.EVENT_TYPES | {"step": "integer", "ended_at": "timestamp"}


def write_ordered(folder: Path, seed: int, **changes: Any) -> tuple[ViewSpec, oracle.Case]:
    """Write two files, and return a view that breaks their ties by position."""
    case, rng = oracle.generate(seed), random.Random(seed)
    for place, event in enumerate(case.events):
        end = (event["paid_at"] or 0) + rng.randrange(30) * oracle.HOUR + rng.randrange(-1, 2)
        event.update(step=rng.choice((None, 1, 2)), ended_at=rng.choice((None, end, end)))
        event[ROW_POSITION] = place
    for name, part in (("a", case.events[:300]), ("b", case.events[300:])):
        pq.write_table(oracle.to_table(part, TYPES), folder / f"{name}.parquet")
    ordered = {"types": TYPES | {ROW_POSITION: "integer"}, "position": [ROW_POSITION], "id": None}
    return oracle.make_spec(**ordered | changes), case
