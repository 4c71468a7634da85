"""The methods that ran queries before `Ledger.query` existed. A new query needs no method."""

from typing import Protocol

from sluice_ledger import queries, records
from sluice_ledger.queries import Query, Result


class QueryMethods(Protocol):
    """Runs queries. Each of the other methods is a shortcut for `query`."""

    def query(self, query: Query[Result]) -> Result:
        """Run one of `sluice_ledger.queries` on a consistent snapshot.

        Raises:
            StoreError: The rows cannot be read. Retry with the same cursor.
            OutdatedServiceError: The service is too old for this query.
        """
        ...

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
