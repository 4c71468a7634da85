"""Helpers for gates with one test per class, bin or boundary. Each is a layer of a table."""

import numpy as np
from sluice_core.message import Message
from sluice_core.types import Arm, CategoryCounts, Window

from sluice_judge.counts import counts_problem
from sluice_judge.e_values import BoolArray, FloatArray

_DECIMALS = 6
"""Decimals stored for each layer's log wealth, which halves its size as text."""
Wealth = tuple[tuple[float, ...], ...]
_INVALID = "the data source returned invalid counts, which the gate ignored"

PLACES = 12
"""Total number of layers, including the rest. Harm always averages over this many."""
REST = "(rest)"
RARE = 0.01
ENOUGH = 1_000
"""A class is rare if it has less than `RARE` of each revision's predictions, and both revisions
have made at least `ENOUGH` predictions.
"""
NO_SLOTS = CategoryCounts(names=(REST,), stable=(0,), candidate=(0,))


def table_problem(table: CategoryCounts | None) -> str:
    """Return why the table is unusable, or ""."""
    if table is None:
        return Message(
            "MissingTable", "the data source returned no counts per class, bin or latency bucket"
        )
    if not len(table.names) == len(table.stable) == len(table.candidate):
        return Message(
            "UnequalTableColumns", f"{_INVALID}: the numbers of names and counts do not match"
        )
    if len(set(table.names)) < len(table.names):
        return Message(
            "DuplicateTableRow", f"{_INVALID}: a class, bin or latency bucket is listed twice"
        )
    if min((*table.stable, *table.candidate), default=0) < 0:
        return Message("NegativeTableCount", f"{_INVALID}: a count is negative")
    return ""


def classes_problem(window: Window) -> str:
    """Return why a table that subdivides the arms is unusable, or ""."""
    if problem := counts_problem(window) or table_problem(window.table):
        return problem
    assert window.stable
    assert window.candidate
    assert window.table
    columns = ((window.stable, window.table.stable), (window.candidate, window.table.candidate))
    if any(max(column, default=0) > arm.total for arm, column in columns):
        return Message(
            "TableCountExceedsTotal", f"{_INVALID}: a count exceeds the total of its revision"
        )
    return ""


def select_counts(table: CategoryCounts, names: tuple[str, ...]) -> FloatArray:
    """Return stable's and the candidate's count for each name, or 0 if it is absent.

    Shapes: result: (names, 2).
    """
    counts = dict(zip(table.names, zip(table.stable, table.candidate, strict=True), strict=True))
    return np.array([counts.get(name, (0, 0)) for name in names], dtype=np.float64).reshape(-1, 2)


def ratio_rows(layers: FloatArray, stable: Arm, candidate: Arm) -> FloatArray:
    """Return rows of counts in the layout of the ratio test.

    Shapes: layers: (layers, 2); result: (layers, 4).
    """
    rows = np.empty((len(layers), 4))
    rows[:, 0], rows[:, 1] = stable.total, layers[:, 0]
    rows[:, 2], rows[:, 3] = candidate.total, layers[:, 1]
    return rows


def add_to_table(table: CategoryCounts, more: FloatArray) -> CategoryCounts:
    """Return the table with counts added to its layers.

    Shapes: more: (layers, 2).
    """
    sums = np.array((table.stable, table.candidate), dtype=np.float64).T + more
    stable, candidate = ([int(count) for count in column] for column in sums.T)
    return CategoryCounts(
        names=table.names, stable=tuple(stable), candidate=tuple(candidate), shares=table.shares
    )


def pad_wealth(wealth: Wealth, layers: int, points: int) -> FloatArray:
    """Return the log wealth padded to `layers` rows. New layers start with a wealth of 1."""
    whole = np.zeros((layers, points))
    if wealth:
        whole[: len(wealth)] = wealth
    return whole


def add_wealth(wealth: FloatArray, factors: FloatArray) -> FloatArray:
    """Add a window's log factors to the log wealth, rounding down to stay conservative.

    Shapes: all equal.
    """
    scale = 10.0**_DECIMALS
    added = wealth + np.floor(factors * scale) / scale
    kept: FloatArray = np.round(added, _DECIMALS)
    return kept


def to_tuples(wealth: FloatArray) -> Wealth:
    """Convert log wealth to the tuples that `Evidence` stores."""
    return tuple(map(tuple, wealth.tolist()))


def counts_per_class(
    slots: CategoryCounts, totals: tuple[Arm, Arm], window: CategoryCounts
) -> FloatArray:
    """Return a window's counts per layer, with rare and unknown classes in the rest.

    Shapes: result: (layers, 2).
    """
    own = select_counts(window, slots.names)
    own[_rare(slots, totals)] = 0.0
    own[0] = _all_of(window) - own[1:].sum(axis=0)
    return own


def tally(slots: CategoryCounts, window: CategoryCounts) -> CategoryCounts:
    """Add a window to each class's total, even if rare. Classes without a layer go to the rest."""
    own = select_counts(window, slots.names)
    own[0] = _all_of(window) - own[1:].sum(axis=0)
    return add_to_table(slots, own)


def add_new_classes(slots: CategoryCounts, window: CategoryCounts) -> CategoryCounts:
    """Append layers for new classes, most frequent first.

    They start with the next window. Their earlier counts stay in the rest.
    """
    fresh = [
        (-stable - candidate, name)
        for name, stable, candidate in zip(
            window.names, window.stable, window.candidate, strict=True
        )
        if stable + candidate and name not in slots.names
    ]
    names = tuple(name for _, name in sorted(fresh)[: PLACES - len(slots.names)])
    nothing = (0,) * len(names)
    return CategoryCounts(
        names=slots.names + names,
        stable=slots.stable + nothing,
        candidate=slots.candidate + nothing,
    )


def classes_to_prove(slots: CategoryCounts, totals: tuple[Arm, Arm]) -> BoolArray:
    """Mark the layers that need a proof of safety: all except rare classes and a rare rest.

    Shapes: result: (layers,).
    """
    rare = _rare(slots, totals)
    counts = np.array((slots.stable, slots.candidate), dtype=np.float64).T
    rest = counts[0] + counts[rare].sum(axis=0)
    matters: BoolArray = ~rare
    matters[0] = bool(rest.any()) and not _is_rare(rest[None, :], totals)[0]
    return matters


def _rare(slots: CategoryCounts, totals: tuple[Arm, Arm]) -> BoolArray:
    counts = np.array((slots.stable, slots.candidate), dtype=np.float64).T
    rare = _is_rare(counts, totals)
    rare[0] = False
    return rare


def _is_rare(counts: FloatArray, totals: tuple[Arm, Arm]) -> BoolArray:
    answers = np.array([arm.total for arm in totals], dtype=np.float64)
    rare: BoolArray = np.all(counts < RARE * answers, axis=1)
    return rare if min(answers) >= ENOUGH else np.zeros_like(rare)


def _all_of(table: CategoryCounts) -> FloatArray:
    return np.array((sum(table.stable), sum(table.candidate)), dtype=np.float64)
