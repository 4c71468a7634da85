"""Feature drift test: compares the binned inputs with the training profile in the package.

Each bin's share may be higher or lower by the margin. The profile's shares are constants, so only
counts need to be stored. Drift also affects stable, so it is a reason to investigate and not
evidence against the candidate.

Bins are named `field|bin`, and the rare bins of each field are merged.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from sluice_core.message import Message
from sluice_core.types import Arm, CategoryCounts, Window

from sluice_judge.e_values import (
    COARSE_DOWN,
    COARSE_UP,
    BoolArray,
    FloatArray,
    log_e_value,
    log_likelihood_ratio,
    log_mean,
)
from sluice_judge.evidence import Effect, Evidence
from sluice_judge.formatting import format_percent, format_ratio
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.multi_test import RARE, REST, add_to_table, select_counts, table_problem
from sluice_judge.rate import rate_effect
from sluice_judge.sequential_test import EvidenceUpdate

_MOST_BINS = 1_000
"""With more bins, the evidence of one gate would not fit into the record of a rollout."""
MOST_CHARACTERS = 80_000
"""The limit for the JSON size of names, counts and shares, for the same record."""
_ROW = 62
"""Characters per bin besides its name: counts below 2^53, a share, and separators."""

LEAST_SHARE = 0.001
"""Minimum share of a bin, so that one row with an unseen value cannot prove drift."""


@dataclass(frozen=True, slots=True)
class FeatureDriftTest:
    """Tests drift with one layer per bin of at least 1%, and one for the rest of each field."""

    def problem(self, test: GateHypotheses, window: Window) -> str:
        """See `SequentialTest`."""
        if problem := table_problem(window.table):
            return problem
        assert window.table
        if len(window.table.shares) != len(window.table.names):
            return Message(
                "MissingProfileShares", "the input counts have no training profile to compare with"
            )
        if len(window.table.names) > _MOST_BINS:
            text = (
                f"the inputs have {len(window.table.names):,} bins, but a gate supports at most"
                f" {_MOST_BINS:,}"
            )
            return Message("TooManyBins", text, bins=len(window.table.names), maximum=_MOST_BINS)
        if (length := _json_length(window.table.names)) > MOST_CHARACTERS:
            text = (
                f"the input bins need {length:,} characters of storage, but the limit is"
                f" {MOST_CHARACTERS:,}; use fewer inputs or shorter names"
            )
            return Message("BinNamesTooLong", text, length=length, maximum=MOST_CHARACTERS)
        return ""

    def samples(self, window: Window) -> int:
        """Return the number of rows. Each row falls into one bin of each field."""
        assert window.table
        return int(_sum_by_field(window.table.names, window.table.candidate).max(initial=0.0))

    def changes(
        self, test: GateHypotheses, evidence: Sequence[Evidence], windows: Sequence[Window]
    ) -> list[EvidenceUpdate]:
        """See `SequentialTest`."""
        return [_change(test, one, window) for one, window in zip(evidence, windows, strict=True)]

    def effect(self, test: GateHypotheses, evidence: Evidence) -> Effect:
        """Return the worst bin's share over the profile's. The bounds hold for all bins at once."""
        told = _worst(test, evidence)
        if told is None:
            return Effect()
        place, table = told
        total = int(_sum_by_field(table.names, table.candidate)[place])
        each = replace(
            test,
            alpha_harm=test.alpha_harm / len(table.names),
            alpha_safe=test.alpha_safe / len(table.names),
        )
        rate = rate_effect(each, Arm(total=total, bad=table.candidate[place]))
        share = table.shares[place]
        return Effect(
            est=None if rate.est is None else rate.est / share,
            lo=None if rate.lo is None else rate.lo / share,
            hi=None if rate.hi is None else rate.hi / share,
        )

    def summary(self, test: GateHypotheses, evidence: Evidence) -> str:
        """See `SequentialTest`."""
        told = _worst(test, evidence)
        if told is None:
            return Message("NoInputsYet", "inputs: no samples yet")
        place, table = told
        total = int(_sum_by_field(table.names, table.candidate)[place])
        counts = (
            f"{table.candidate[place]:,} of {total:,} rows vs {format_percent(table.shares[place])}"
            " in training"
        )
        effect = self.effect(test, evidence)
        ratio = format_ratio(effect)
        return Message(
            "FeatureDriftSummary",
            f"inputs: strongest evidence of drift in {table.names[place]}, {counts}, ratio {ratio}",
            name=table.names[place],
            count=table.candidate[place],
            total=total,
            share=table.shares[place],
            effect=effect,
        )


def _json_length(names: tuple[str, ...]) -> int:
    """Return the maximum size of the evidence for these bins, as JSON in UTF-8."""
    kept = [*names, *{f"{_parse_field(name)}|{REST}" for name in names}]
    return len(json.dumps(kept, ensure_ascii=False).encode()) + _ROW * len(kept)


def _change(test: GateHypotheses, evidence: Evidence, window: Window) -> EvidenceUpdate:
    assert window.table
    more = _merge_rare_bins(window.table, evidence.table)
    if not more.names:  # no bins have been reported yet
        return EvidenceUpdate(fields={}, log_harm=0.0, log_safe=0.0)
    before = evidence.table or replace(more, candidate=(0,) * len(more.names))
    table = add_to_table(before, select_counts(more, before.names))
    since = evidence.table_then or (0,) * len(table.names)
    lately = tuple(now - then for now, then in zip(table.candidate, since, strict=True))
    fields: dict[str, Any] = {"table": table}
    harm = _logs(test, table, table.candidate, COARSE_UP)
    safe = _logs(test, table, lately, COARSE_DOWN)
    return EvidenceUpdate(
        fields=fields,
        log_harm=log_mean(np.where(np.isfinite(harm), harm, 0.0), harm.size),
        log_safe=float(safe[~_ignorable_rest_bins(table)].min(initial=np.inf))
        if sum(lately)
        else 0.0,
    )


def _logs(
    test: GateHypotheses, table: CategoryCounts, counts: tuple[int, ...], tilts: FloatArray
) -> FloatArray:
    """Return each bin's log e-values, up and down. Infinite if the share cannot be higher.

    Shapes: result: (bins, 2).
    """
    bad, total = np.array(counts, dtype=np.float64), _sum_by_field(table.names, counts)
    share = np.array(table.shares)
    full, empty = share * test.margin, share / test.margin
    up = log_e_value(log_likelihood_ratio(bad, total, np.minimum(full, 1.0), tilts))
    down = log_e_value(log_likelihood_ratio(bad, total, empty, 1.0 / tilts))
    return np.stack((np.where(full < 1.0, up, np.inf), down), axis=1)


def _worst(test: GateHypotheses, evidence: Evidence) -> tuple[int, CategoryCounts] | None:
    """Return the index of the bin with the largest e-value of harm, and its table."""
    table = evidence.table
    if table is None or not sum(table.candidate):
        return None
    logs = _logs(test, table, table.candidate, COARSE_UP)
    return int(np.where(np.isfinite(logs), logs, -np.inf).max(axis=1).argmax()), table


def _parse_field(name: str) -> str:
    """Return the field of a `field|bin` name."""
    return name.partition("|")[0]


def _merge_rare_bins(table: CategoryCounts, known: CategoryCounts | None) -> CategoryCounts:
    """Return counts per layer: the known or frequent bins, and the rest of each field."""
    names = tuple(known.names if known else _frequent(table))
    places = {name: place for place, name in enumerate(names)}
    counts, shares = np.zeros(len(names), dtype=np.int64), np.zeros(len(names))
    for name, count, share in zip(table.names, table.candidate, table.shares, strict=True):
        place = places.get(name, places.get(f"{_parse_field(name)}|{REST}"))
        if place is not None:
            counts[place] += count
            shares[place] += share
    return CategoryCounts(
        names=names,
        stable=(0,) * len(names),
        candidate=tuple(counts.tolist()),
        shares=known.shares if known else tuple(np.maximum(shares, LEAST_SHARE).tolist()),
    )


def _sum_by_field(names: tuple[str, ...], counts: tuple[int, ...]) -> FloatArray:
    """Return, for each bin, the total count of its field.

    Shapes: result: (names,).
    """
    sums: dict[str, int] = {}
    for name, count in zip(names, counts, strict=True):
        sums[_parse_field(name)] = sums.get(_parse_field(name), 0) + count
    return np.array([sums[_parse_field(name)] for name in names], dtype=np.float64)


def _ignorable_rest_bins(table: CategoryCounts) -> BoolArray:
    """Mark the rest bins that are too rare, in training and now, to need a proof of safety.

    Shapes: result: (names,).
    """
    rests = np.array([name.endswith(f"|{REST}") for name in table.names])
    few = np.array(table.candidate) <= RARE * _sum_by_field(table.names, table.candidate)
    rare: BoolArray = rests & few & (np.array(table.shares) < RARE)
    return rare


def _frequent(table: CategoryCounts) -> list[str]:
    """Return the layer names: each field's frequent bins, and a rest for all other values."""
    fields: dict[str, list[str]] = {}
    for name, share in zip(table.names, table.shares, strict=True):
        bins = fields.setdefault(_parse_field(name), [])
        if share >= RARE:
            bins.append(name)
    return [name for field, bins in fields.items() for name in (*bins, f"{field}|{REST}")]
