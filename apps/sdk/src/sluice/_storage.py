"""Retention and disk space in local mode."""

from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sluice._base import ClientBase
from sluice._boundary import public
from sluice.services import defaults

if TYPE_CHECKING:
    from sluice.services.erasure.garbage import GarbageCollection


class Storage(ClientBase):
    """The methods of `Client` that limit the data of local mode."""

    @public
    def collect_garbage(
        self,
        older_than: str | timedelta = defaults.GC_OLDER_THAN,
        *,
        models: bool = False,
        dry_run: bool = False,
    ) -> "GarbageCollection":
        """Delete old step outputs, reports and logs, and the ledger's expired records.

        Args:
            older_than: How long a file must have been unused. The ledger has its own period.
            models: Whether to also delete old model versions that are not deployed, have no alias
                and are not the newest, with unused imported packages and stored tables.
            dry_run: Whether to only measure what would be deleted.

        Raises:
            InvalidInputError: The client is for a cluster.
        """
        from sluice.services.erasure.garbage import collect_garbage

        return collect_garbage(
            self._target, self._workspace, older_than, models=models, dry_run=dry_run
        )

    @public
    def get_retention(self) -> int | None:
        """Return the days for which the local ledger keeps predictions, or None for no limit."""
        from sluice.services.installation.local.retention import get_retention

        return get_retention(self._target)

    @public
    def set_retention(self, days: int | None) -> None:
        """Set the days for which the local ledger keeps predictions. None removes the limit.

        Raises:
            InvalidInputError: The period is invalid, or shorter than a GovernancePolicy requires.
        """
        from sluice.services.installation.local.retention import set_retention

        set_retention(self._target, days)

    @public
    def configure_archive(
        self,
        location: str | Path | None = None,
        *,
        sample_rate: float | None = None,
        deployment: str | None = None,
        flush: bool = False,
    ) -> dict[str, Any]:
        """Change the given settings of the local ledger's Parquet archive, and return its status.

        Args:
            location: A directory, `s3://BUCKET/PATH`, or `off`.
            sample_rate: The share of the predictions that the database keeps.
            deployment: The deployment that the rate applies to, instead of all.
            flush: Whether to write the waiting predictions now.

        Raises:
            InvalidInputError: A setting is invalid, or the client is for a cluster.
        """
        from sluice.services.installation.local.archive import configure_archive

        place = str(location) if location else None
        return configure_archive(
            self._target, place, sample_rate=sample_rate, deployment=deployment, flush=flush
        )
