"""The methods that ran queries before `Ledger.query` existed. A new query needs no method."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Protocol

from sluice_ledger import queries, records
from sluice_ledger.queries import Query, Result
from sluice_ledger.records import KpiDefinition, MaturityQuery, PairQuery, Score, ScoreBins
from sluice_ledger.segments import CohortSegments, PairedSegments


class QueryMethods(Protocol):
    """Runs queries. Each of the other methods is a shortcut for `query`."""

    def query(self, query: Query[Result]) -> Result:
        """Run one of `sluice_ledger.queries` on a consistent snapshot.

        Raises:
            StoreError: The rows cannot be read. Retry with the same cursor.
            OutdatedServiceError: The service is too old for this query.
        """
        ...

    def paired_outcomes(
        self, deployment: str, stable: str, candidate: str, cursor: int
    ) -> records.PairedOutcomes:
        """Run a `PairedOutcomesQuery`."""
        pairs = PairQuery(deployment=deployment, stable=stable, candidate=candidate, cursor=cursor)
        return self.query(queries.PairedOutcomesQuery(**asdict(pairs)))

    def paired_predictions(
        self, deployment: str, stable: str, candidate: str, cursor: int
    ) -> records.PairedPredictions:
        """Run a `PairedPredictionsQuery`."""
        pairs = PairQuery(deployment=deployment, stable=stable, candidate=candidate, cursor=cursor)
        return self.query(queries.PairedPredictionsQuery(**asdict(pairs)))

    def paired_errors(self, pairs: PairQuery, highest: float | None = None) -> records.PairedErrors:
        """Run a `PairedErrorsQuery`."""
        return self.query(queries.PairedErrorsQuery(**asdict(pairs), highest=highest))

    def paired_segments(
        self, pairs: PairQuery, columns: Sequence[str], highest: float | None = None
    ) -> PairedSegments:
        """Run a `PairedSegmentsQuery`."""
        return self.query(
            queries.PairedSegmentsQuery(**asdict(pairs), columns=tuple(columns), highest=highest)
        )

    def arm_outcomes(self, deployment: str, revision: str, cursor: int) -> records.ArmOutcomes:
        """Run an `ArmOutcomesQuery`."""
        return self.query(
            queries.ArmOutcomesQuery(deployment=deployment, revision=revision, cursor=cursor)
        )

    def kpi_outcomes(
        self, deployment: str, revision: str, name: str, cursor: int
    ) -> records.KpiOutcomes:
        """Run a `KpiOutcomesQuery`."""
        return self.query(
            queries.KpiOutcomesQuery(
                deployment=deployment, revision=revision, name=name, cursor=cursor
            )
        )

    def predicted_classes(
        self, deployment: str, revision: str, cursor: int
    ) -> records.PredictedClasses:
        """Run a `PredictedClassesQuery`."""
        return self.query(
            queries.PredictedClassesQuery(deployment=deployment, revision=revision, cursor=cursor)
        )

    def score_deciles(self, deployment: str, revision: str, score: Score) -> records.ScoreDeciles:
        """Run a `ScoreDecilesQuery`."""
        return self.query(
            queries.ScoreDecilesQuery(deployment=deployment, revision=revision, score=score)
        )

    def binned_scores(
        self, deployment: str, revision: str, bins: ScoreBins, cursor: int
    ) -> records.BinnedScores:
        """Run a `BinnedScoresQuery`."""
        return self.query(
            queries.BinnedScoresQuery(
                deployment=deployment, revision=revision, cursor=cursor, **asdict(bins)
            )
        )

    def cohort_outcomes(self, due: MaturityQuery) -> records.CohortOutcomes:
        """Run a `CohortOutcomesQuery`."""
        return self.query(queries.CohortOutcomesQuery(**asdict(due)))

    def cohort_errors(
        self, due: MaturityQuery, highest: float | None = None
    ) -> records.CohortErrors:
        """Run a `CohortErrorsQuery`."""
        return self.query(queries.CohortErrorsQuery(**asdict(due), highest=highest))

    def cohort_segments(
        self,
        due: MaturityQuery,
        defined_by: str,
        columns: Sequence[str],
        highest: float | None = None,
    ) -> CohortSegments:
        """Run a `CohortSegmentsQuery`."""
        return self.query(
            queries.CohortSegmentsQuery(
                **asdict(due), defined_by=defined_by, columns=tuple(columns), highest=highest
            )
        )

    def worth_outcomes(self, due: MaturityQuery, figure: KpiDefinition) -> records.WorthOutcomes:
        """Run a `WorthOutcomesQuery`."""
        return self.query(queries.WorthOutcomesQuery(**asdict(due), **asdict(figure)))
