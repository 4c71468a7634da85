"""Combines the events of each user's requests into one value.

A user belongs to the cohort of their first request, and is counted once, when that is mature. The
values of a cohort are therefore independent, however active a user is.
"""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass
from math import fsum, inf
from typing import Literal

from sluice_ledger.snapshot import Rows

PerUser = Literal["Sum", "Mean", "MeanOfAll"]


@dataclass(frozen=True, slots=True, kw_only=True)
class FeedbackOutcomes:
    """The values of the users whose first request matured after a cursor."""

    count: int
    """The number of users. For `Mean`, only those with feedback count."""
    total: float
    squares: float
    rated: int
    """The requests with feedback."""
    outside: int
    """Those of them whose value was out of range. It counts as the nearest bound."""
    cursor: int
    """The last tick whose requests are mature."""


def sum_feedback(
    rows: Rows, per_user: PerUser, lowest: float | None, highest: float | None, cursor: int
) -> FeedbackOutcomes:
    """Sum the rows of `Snapshot.read_user_events`."""
    users: dict[int, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for user, request, value in rows:
        users[user][request] += [] if value is None else [value]
    low, high = 0.0 if per_user == "Sum" else lowest or 0.0, inf if highest is None else highest
    values, rated, outside = [], 0, 0
    for requests in users.values():
        given = _read_requests(requests.values(), per_user)
        rated += len(given)
        # A sum above `highest` is a repeated click or a large order, which the bound is meant for.
        outside += sum(one < low or (one > high and per_user != "Sum") for one in given)
        clipped = [min(max(one, low), high) for one in given]
        clipped += [] if per_user == "Mean" else [low] * (len(requests) - len(given))
        if clipped:
            values.append(fsum(clipped) / (1 if per_user == "Sum" else len(clipped)))
    return FeedbackOutcomes(
        count=len(values),
        total=fsum(values),
        squares=fsum(one * one for one in values),
        rated=rated,
        outside=outside,
        cursor=cursor,
    )


def _read_requests(requests: Collection[list[float]], per_user: PerUser) -> list[float]:
    return [fsum(events) if per_user == "Sum" else events[-1] for events in requests if events]
