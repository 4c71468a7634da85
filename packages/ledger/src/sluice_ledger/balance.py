"""Tests whether the two versions of a split get the same kinds of request.

Each tick is a stratum, so a weight or a mix of callers that changes over time is no finding.

Source: the test of Mantel and Haenszel, Journal of the National Cancer Institute 22 (1959).
"""
# ruff: noqa: S608 - all statements are built from constants

import zlib
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import add
from typing import Final

from sluice_ledger.label_parser import spell_label
from sluice_ledger.records import canonical_text
from sluice_ledger.snapshot import OWNED, Rows, Snapshot, Values
from sluice_ledger.sums import find_parser

LABELS: Final = "(labels)"
"""The name of the true classes among the fields."""
BUCKETS: Final = 64
MIN_Z, MIN_EXCESS_ROWS = 5.0, 10
"""The standard errors and the rows by which a value must differ to count."""
MIN_DIFFERENCE: Final = 0.03
"""The share of a version's rows that such values must make up in excess, or lack."""
MIN_TICKS: Final = 5
"""From this many ticks on, their spread allows for rows that arrive together."""
_PREFIX: Final = "(context)/"
_MATURE: Final = f"""
{OWNED} AND revision IN (:revision, :stable) AND tick > :cursor AND tick <= :horizon
AND seen <= :since
"""
_CONTEXT: Final = f"""
SELECT key, tick, segment, revision, SUM(answers) FROM segment_cohort
WHERE {_MATURE} AND answers > 0 AND substr(key, 1, {len(_PREFIX)}) = '{_PREFIX}'
GROUP BY 1, 2, 3, 4 ORDER BY 1, 2, 3, 4
"""
_CLASSES: Final = f"""
SELECT tick, label, revision, SUM(answers) FROM labelled_class
WHERE {_MATURE} AND known <= tick + :age GROUP BY 1, 2, 3 ORDER BY 1, 2, 3
"""
Sums = tuple[float, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Balance:
    """Sums over the ticks in which both versions served rows."""

    ticks: dict[str, Sums] = field(default_factory=dict)
    """For each field: the number of ticks, and the sums of their weights and squared weights."""
    values: dict[str, dict[str, Sums]] = field(default_factory=dict)
    """For each value of a field: the candidate's excess rows, their variance, their squares, and
    their products with the weights."""
    cursor: int

    def add(self, later: "Balance") -> "Balance":
        """Return the sums of both periods."""
        values = {
            name: _add_sums(self.values.get(name, {}), later.values.get(name, {}))
            for name in self.values | later.values
        }
        return Balance(ticks=_add_sums(self.ticks, later.ticks), values=values, cursor=later.cursor)

    def list_unequal(self) -> list[str]:
        """Return the fields whose distribution differs between the versions."""
        return sorted(name for name in self.ticks if self._measure(name) >= MIN_DIFFERENCE)

    def _measure(self, name: str) -> float:
        count, weight, squared_weight = self.ticks[name]
        totals = [0.0, 0.0]
        for excess, variance, squares, products in self.values[name].values():
            share = excess / weight
            spread = squares - 2 * share * products + share**2 * squared_weight
            noise = max(variance, spread * count / (count - 1) if count >= MIN_TICKS else 0.0)
            if abs(excess) >= MIN_EXCESS_ROWS and excess**2 >= MIN_Z**2 * noise:
                totals[excess > 0] += abs(share)
        return max(totals)


def tag_context(context: Mapping[str, object]) -> dict[str, str]:
    """Return the tags of a log. They are short hashes, so that the values cannot be read back."""
    return {_PREFIX + name: _find_bucket(value) for name, value in context.items()}


def _find_bucket(value: object) -> str:
    """Numbers that agree in their first digit and magnitude share a bucket."""
    is_number = isinstance(value, float) or (isinstance(value, int) and abs(value) < 2**63)
    text = f"{value:.0e}" if is_number else canonical_text(value)
    return str(zlib.crc32(text.encode(errors="replace")) % BUCKETS)


def read_context_balance(snapshot: Snapshot, values: Values) -> Balance:
    """Return the sums of the logged context fields."""
    rows = [(key.removeprefix(_PREFIX), *rest) for key, *rest in snapshot.select(_CONTEXT, values)]
    return _sum_strata(rows, values)


def read_label_balance(snapshot: Snapshot, values: Values) -> Balance:
    """Return the sums of the true classes."""
    parser = find_parser(snapshot, values, values["stable"])
    rows = [
        (LABELS, tick, spell_label("", label, parser), *rest)
        for tick, label, *rest in snapshot.select(_CLASSES, values)
    ]
    return _sum_strata(rows, values)


def _sum_strata(rows: Rows, values: Values) -> Balance:
    strata = defaultdict[tuple[str, int], tuple[Counter[str], Counter[str]]](
        lambda: (Counter(), Counter())
    )
    for name, tick, value, revision, count in rows:
        own, every = strata[name, tick]
        own[value] += int(count) * (revision == values["revision"])
        every[value] += int(count)
    found = Balance(cursor=max(values["cursor"], values["horizon"]))
    for (name, _), (own, every) in strata.items():
        served, total = own.total(), every.total()
        if not 0 < served < total:
            continue
        weight = served * (total - served) / total
        _accumulate(found.ticks, name, (1, weight, weight**2))
        for value, count in every.items():
            excess = own[value] - count * served / total
            variance = weight * count * (total - count) / (total * (total - 1))
            _accumulate(
                found.values.setdefault(name, {}),
                value,
                (excess, variance, excess**2, excess * weight),
            )
    return found


def _accumulate(sums: dict[str, Sums], key: str, more: Sequence[float]) -> None:
    sums[key] = tuple(map(add, sums[key], more)) if key in sums else tuple(more)


def _add_sums(before: Mapping[str, Sums], more: Mapping[str, Sums]) -> dict[str, Sums]:
    total = dict(before)
    for key, sums in more.items():
        _accumulate(total, key, sums)
    return total
