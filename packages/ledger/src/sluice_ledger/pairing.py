"""Finds out what the latest labels refer to, for a gate that has no labelled pairs."""
# ruff: noqa: S608 - all statements are built from constants

from collections import Counter, defaultdict
from dataclasses import dataclass

from sluice_ledger.namespaces import find_foreign_requests
from sluice_ledger.snapshot import OWNED, Snapshot, Values

SAMPLED_LABELS = 200
_FIRST_PAIR = f"""
SELECT MIN(sequence) FROM agreed
WHERE {OWNED} AND first = :first AND second = :second AND sequence > :cursor
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pairing:
    """Which predictions arrived after a cursor, and the latest labels by what they refer to."""

    has_stable: bool
    has_candidate: bool
    has_pairs: bool
    paired: int = 0
    earlier: int = 0
    """Labels of rows that the deployment predicted before the first pair."""
    single: int = 0
    """Labels of later rows that lack the prediction of one revision."""
    unmatched: int = 0
    """Labels without any prediction. They may be meant for any deployment of the namespace."""
    others: int = 0
    """Labels of the namespace's other deployments."""


def read_pairing(snapshot: Snapshot, values: Values) -> Pairing:
    """Return the result of a `PairingQuery`. Its cost does not grow with the number of records."""
    rows = snapshot.join_latest_labels({**values, "most": SAMPLED_LABELS})
    foreign = find_foreign_requests(snapshot.select, values["deployment"], {one[0] for one in rows})
    labels = defaultdict[tuple[str, int], dict[tuple[str, str], int]](dict)
    for request, row, deployment, revision, sequence in rows:
        if request not in foreign:
            labels[request, row] |= {(deployment, revision): sequence} if deployment else {}
    ((new_pair,),) = snapshot.select(_FIRST_PAIR, values)
    ((first_pair,),) = snapshot.select(_FIRST_PAIR, {**values, "cursor": values["since"]})
    start = first_pair or values["cursor"]
    return Pairing(
        has_stable=snapshot.has_predictions({**values, "revision": values["stable"]}),
        has_candidate=snapshot.has_predictions({**values, "revision": values["candidate"]}),
        has_pairs=new_pair is not None,
        **Counter(_classify(one, values, start) for one in labels.values()),
    )


def _classify(arrivals: dict[tuple[str, str], int], values: Values, start: int) -> str:
    """Return the field of `Pairing` that counts a label, given the predictions of its row."""
    own = {
        by: at for (deployment, by), at in arrivals.items() if deployment == values["deployment"]
    }
    if not own:
        return "others" if arrivals else "unmatched"
    last = max(own.values())
    if {values["stable"], values["candidate"]} <= own.keys() and last > values["since"]:
        return "paired"
    return "earlier" if last <= start else "single"
