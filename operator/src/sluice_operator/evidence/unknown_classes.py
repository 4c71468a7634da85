"""Keeps labels of a class that neither revision has from shrinking the difference between them."""

from dataclasses import asdict

from sluice_core.api.v1alpha1 import Comparison
from sluice_core.errors import SpecError
from sluice_core.types import Arm, GateQuery
from sluice_ledger.interface import Ledger
from sluice_ledger.queries import CohortOutcomesQuery, CohortUnknownQuery, RenamedClassQuery
from sluice_ledger.segments import CohortSegments


def read_errors(
    ledger: Ledger, due: CohortOutcomesQuery, found: CohortSegments, query: GateQuery
) -> Arm:
    """Return a cohort's labels and errors. Only an Absolute gate counts the unknown classes.

    Raises:
        SpecError: See `refuse_renamed`.
    """
    unknown = 0
    if found.total.wrong and query.comparison != Comparison.ABSOLUTE and query.only_class is None:
        other = query.candidate if due.revision == query.stable else query.stable
        asked = CohortUnknownQuery(**asdict(due), other=other, until=found.cursor)
        if unknown := ledger.query(asked).wrong:
            refuse_renamed(ledger, due.deployment, query)
    return Arm(total=found.total.labelled - unknown, bad=found.total.wrong - unknown)


def refuse_renamed(ledger: Ledger, name: str, query: GateQuery) -> None:
    """Check the labels of unknown classes before a gate leaves them out.

    Raises:
        SpecError: They seem to be another name for a known class.
    """
    asked = RenamedClassQuery(deployment=name, stable=query.stable, candidate=query.candidate)
    if problem := ledger.query(asked).problem:
        raise SpecError(
            f"{problem}; submit these labels again with the model's name and --correct",
            code="UnmatchedClass",
        )
