"""Opens the ledger of a state directory."""

from sluice_base.text import USE_CLUSTER, Phrase, Text
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.url import open_ledger
from sluice_operator.local_mode.home import Home

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn


def open_local_ledger(target: Target, *, may_create: bool) -> Ledger:
    """See `Installation.open_ledger`."""
    home = Home(root=target.home)
    if not (home.root / "ledger.db").exists():
        # Labels may arrive before the first `sluice up`.
        if not (may_create and (target.is_home_given or home.deployments())):
            raise LedgerError(
                f"there is no ledger in {home.root.resolve()}",
                hint=Text(
                    "{} for a cluster, specify the state directory with {--home}{}",
                    USE_CLUSTER,
                    Phrase(cli=", or a remote ledger with --ledger", python=""),
                ),
                code="LedgerNotFound",
            )
        warn(
            Text(
                "creating a new ledger in {}; to use another one, {} for a cluster, or specify the"
                " state directory with {--home}",
                home.root.resolve(),
                USE_CLUSTER,
            )
        )
    home.create()
    return open_ledger(home.ledger_url)
