"""Finds a class whose rows a shadow fails to predict.

Quality gates see only pairs, and the failures on a rare class stay below the limit for errors.
"""

from collections import Counter
from dataclasses import replace
from itertools import compress
from math import sqrt

from sluice_ledger.interface import Ledger
from sluice_ledger.queries import PairLogQuery, PredictedClassesQuery

MIN_MISSING, MIN_DEVIATIONS = 5, 5
MAX_REQUESTS_PER_ROW = 200
COMPLETE_SHARE = 0.9
MAX_LOSS, MAX_LOSS_WITH_GAPS = 0.1, 0.5
"""Shares of a class's pairs. The rows of a gap may have had another mix of classes."""


class ClassCoverage:
    """Counts stable's rows and the pairs after a cursor, by the class that stable predicted."""

    def __init__(self, name: str, stable: str, candidate: str, since: int) -> None:
        self.start = self._query = PairLogQuery(
            deployment=name, stable=stable, candidate=candidate, cursor=since, since=since
        )
        self._cursor, self._rows, self._pairs = since, Counter[str](), Counter[str]()

    def skip(self, position: int) -> str:
        """Leave out the rows up to a position in the ledger, and describe any earlier gap."""
        self._cursor, self._query = position, replace(self._query, cursor=position, since=position)
        return describe_gap(self._rows, self._pairs)

    def find_gap(self, ledger: Ledger, requests: int = 0) -> str:
        """Read the new rows, and describe a class with far fewer pairs than the others, if any."""
        new = ledger.query(
            PredictedClassesQuery(
                deployment=self.start.deployment, revision=self.start.stable, cursor=self._cursor
            )
        )
        self._rows.update(dict(new.counts))
        self._cursor, has_more = new.cursor, True
        while has_more:
            page = ledger.query(self._query)
            self._pairs.update(compress(page.stable, page.is_new))
            self._query, has_more = replace(self._query, cursor=page.cursor), page.has_more
        if 0 < self._rows.total() * MAX_REQUESTS_PER_ROW < requests:
            return (
                f"stable has recorded almost none of {requests:,} requests; check that each has its"
                " own ID, in x-request-id or request.id, because a repeated ID counts once,"
                " and that the ledger is writable"
            )
        return describe_gap(self._rows, self._pairs)


def describe_gap(rows: Counter[str], pairs: Counter[str]) -> str:
    """Compare each class with the others, so that sampling and delays are no finding."""
    all_rows, all_pairs = rows.total(), (pairs & rows).total()
    for name, count in sorted(rows.items()):
        if pairs[name] >= count or (others := all_rows - count) < MIN_MISSING:
            continue
        share, pooled = (all_pairs - pairs[name]) / others, all_pairs / all_rows
        noise = sqrt(count * pooled * (1 - pooled) * all_rows / others)
        allowed = count * share * (MAX_LOSS if share >= COMPLETE_SHARE else MAX_LOSS_WITH_GAPS)
        if count * share - pairs[name] >= max(MIN_MISSING, MIN_DEVIATIONS * noise, allowed):
            return (
                f"the candidate has no prediction for {count - pairs[name]:,} of the {count:,} rows"
                f" for which stable predicts {name!r}, compared with {1 - share:.0%} of the other"
                " rows; fix its failures, and apply it as a new version"
            )
    return ""
