"""Runs ledger queries with positional arguments, which keeps the tests short."""

from collections.abc import Sequence
from dataclasses import asdict

from sluice_ledger import queries
from sluice_ledger.interface import Ledger
from sluice_ledger.records import KpiDefinition, Score, ScoreBins


def paired_outcomes(ledger: Ledger, deployment: str, stable: str, candidate: str, cursor: int):
    return ledger.query(
        queries.PairedOutcomesQuery(
            deployment=deployment, stable=stable, candidate=candidate, cursor=cursor
        )
    )


def paired_predictions(ledger: Ledger, deployment: str, stable: str, candidate: str, cursor: int):
    return ledger.query(
        queries.PairedPredictionsQuery(
            deployment=deployment, stable=stable, candidate=candidate, cursor=cursor
        )
    )


def paired_errors(ledger: Ledger, pairs: queries.PairedOutcomesQuery, highest: float | None = None):
    return ledger.query(queries.PairedErrorsQuery(**asdict(pairs), highest=highest))


def paired_segments(
    ledger: Ledger,
    pairs: queries.PairedOutcomesQuery,
    columns: Sequence[str],
    highest: float | None = None,
):
    return ledger.query(
        queries.PairedSegmentsQuery(**asdict(pairs), columns=tuple(columns), highest=highest)
    )


def arm_outcomes(ledger: Ledger, deployment: str, revision: str, cursor: int):
    return ledger.query(
        queries.ArmOutcomesQuery(deployment=deployment, revision=revision, cursor=cursor)
    )


def kpi_outcomes(ledger: Ledger, deployment: str, revision: str, name: str, cursor: int):
    return ledger.query(
        queries.KpiOutcomesQuery(deployment=deployment, revision=revision, name=name, cursor=cursor)
    )


def predicted_classes(ledger: Ledger, deployment: str, revision: str, cursor: int):
    return ledger.query(
        queries.PredictedClassesQuery(deployment=deployment, revision=revision, cursor=cursor)
    )


def score_deciles(ledger: Ledger, deployment: str, revision: str, score: Score):
    return ledger.query(
        queries.ScoreDecilesQuery(deployment=deployment, revision=revision, score=score)
    )


def binned_scores(ledger: Ledger, deployment: str, revision: str, bins: ScoreBins, cursor: int):
    return ledger.query(
        queries.BinnedScoresQuery(
            deployment=deployment, revision=revision, cursor=cursor, **asdict(bins)
        )
    )


def cohort_errors(ledger: Ledger, due: queries.CohortOutcomesQuery, highest: float | None = None):
    return ledger.query(queries.CohortErrorsQuery(**asdict(due), highest=highest))


def cohort_segments(
    ledger: Ledger,
    due: queries.CohortOutcomesQuery,
    defined_by: str,
    columns: Sequence[str],
    highest: float | None = None,
):
    return ledger.query(
        queries.CohortSegmentsQuery(
            **asdict(due), defined_by=defined_by, columns=tuple(columns), highest=highest
        )
    )


def worth_outcomes(ledger: Ledger, due: queries.CohortOutcomesQuery, figure: KpiDefinition):
    return ledger.query(queries.WorthOutcomesQuery(**asdict(due), **asdict(figure)))
