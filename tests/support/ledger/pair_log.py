"""Writes pairs and reads the pair log."""

from dataclasses import replace
from typing import Any

from sluice_ledger.interface import Ledger
from sluice_ledger.queries import CohortClassQuery, PairLogQuery
from sluice_ledger.records import Prediction

from support.ledger.rows import answered

STABLE, CANDIDATE = "churn-a", "churn-b"


def paired(request: str, stable: str = "1", candidate: str = "0", **both: Any) -> list[Prediction]:
    """Return the two predictions of a shadowed request."""
    return [
        answered(request, STABLE, stable, **both),
        answered(request, CANDIDATE, candidate, mirrored=True, **both),
    ]


def read_log(ledger: Ledger, **changes: Any):
    """Return one page, which is the first by default."""
    query = PairLogQuery(deployment="churn", stable=STABLE, candidate=CANDIDATE, cursor=0, since=0)
    return ledger.query(replace(query, **changes))


def list_changes(page) -> list[tuple[bool, str | None, str | None]]:
    """Return whether each entry's pair is new, and its label before and after."""
    return list(zip(page.is_new, page.previous_labels, page.labels, strict=True))


def count_class(ledger: Ledger, label: str, **changes: Any) -> tuple[int, int, int]:
    """Return stable's mature predictions, and the labelled and wrong ones of a true class."""
    query = CohortClassQuery(
        deployment="churn", revision=STABLE, maturity_seconds=60, cursor=0, label=label
    )
    found = ledger.query(replace(query, **changes))
    return found.matured, found.labelled, found.wrong
