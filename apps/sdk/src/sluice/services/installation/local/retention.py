"""The retention period of the local ledger."""

import logging
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from threading import Event, Thread
from typing import Final

from sluice_core.api.governance import GovernancePolicy
from sluice_kube.resources import GOVERNANCE_POLICY
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import MAX_RETENTION_DAYS, NAMESPACE, Home

from sluice.errors import InvalidInputError
from sluice.services.installation.home import open_home, report_new_home
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS

EXPIRY_SECONDS: Final = 3600.0
log = logging.getLogger(__name__)


def get_retention(target: Target) -> int | None:
    """Return the days for which the local ledger keeps predictions, or None for no limit."""
    period = _open_local(target).read_retention()
    return period.days if period else None


def set_retention(target: Target, days: int | None) -> None:
    """Set the retention period of the local ledger. None removes the limit.

    Raises:
        InvalidInputError: The period is invalid, or shorter than a GovernancePolicy requires.
    """
    home = _open_local(target)
    if days is not None:
        if type(days) is not int or not 1 <= days <= MAX_RETENTION_DAYS:
            raise InvalidInputError(
                f"the retention period must be whole days from 1 to {MAX_RETENTION_DAYS}",
                code="InvalidRetention",
            )
        _require_policies(home, timedelta(days=days))
    with report_new_home(target):
        home.write_retention(days)


def expire_records(home: Home, *, dry_run: bool = False) -> dict[str, int]:
    """Delete the ledger's records that are past the retention period, and count them by kind."""
    period, file = home.read_retention(), home.root / "ledger.db"
    if not file.exists():
        return {}
    with closing(SqliteLedger(file)) as ledger:
        if not dry_run:
            ledger.expire_inputs()
        return ledger.expire(period, dry_run=dry_run) if period else {}


@contextmanager
def enforce_retention(home: Home) -> Iterator[None]:
    """Delete expired records at the start of the block, and then every hour."""
    stop = Event()

    def run() -> None:
        while not stop.is_set():
            try:
                if counts := expire_records(home):
                    log.info("Deleted expired records: %s", counts)
            except KNOWN_ERRORS as error:
                log.warning("Could not delete expired records, will retry: %s", error)
            stop.wait(EXPIRY_SECONDS)

    Thread(target=run, name="retention", daemon=True).start()
    try:
        yield
    finally:
        stop.set()


def _open_local(target: Target) -> Home:
    if target.is_cluster:
        raise InvalidInputError(
            "this applies to local mode; in a cluster, set the chart value"
            " ledger.settings.retentionDays",
            code="LocalModeOnly",
        )
    return open_home(target.home)


def _require_policies(home: Home, period: timedelta) -> None:
    bodies = home.objects.list(GOVERNANCE_POLICY) if (home.root / "objects").is_dir() else ()
    policies = (GovernancePolicy.model_validate(body).spec for body in bodies)
    for policy in (one for one in policies if one.matches(NAMESPACE)):
        for name in home.deployments():
            risk = policy.resolve_class(home.wanted(name).spec.governance)
            if (needed := policy.resolve_requirements(risk).retention) and period < needed:
                raise InvalidInputError(
                    f"the GovernancePolicy requires {needed / timedelta(days=1):g} days of"
                    f" predictions for {name}",
                    hint="set at least that period",
                    code="RetentionTooShort",
                )
