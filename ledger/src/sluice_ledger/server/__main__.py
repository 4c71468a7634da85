"""`python -m sluice_ledger.server`: the service; `… token NAME SCOPE…`: a new token."""

import argparse
import json
import logging
import os
import signal
import sys
import time
from collections.abc import Callable
from functools import partial

import uvicorn

from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.engine import check_url
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.server.app import make_app
from sluice_ledger.server.auth import Scope, TokenStore, generate_token, token_digest
from sluice_ledger.server.backpressure import BodyMemoryLimit
from sluice_ledger.server.database import LedgerConnection, PartitionMaintenance
from sluice_ledger.server.group_commit import GroupCommitter
from sluice_ledger.server.handling import Service
from sluice_ledger.server.metrics import Metrics
from sluice_ledger.server.settings import Settings, settings_of


def main() -> int:
    """Run until asked to end; 1 when the settings do not allow that."""
    given = _parse_arguments()
    if given.command == "token":
        return _print_token(given.name, given.scopes)
    try:
        settings = settings_of(os.environ)
        logging.basicConfig(
            level=settings.log_level, format="%(asctime)s %(levelname)s %(name)s: %(message)s"
        )
        service = build_service(settings)
    except LedgerError as wrong:
        sys.stderr.write(f"{wrong}\n")
        return 1
    # uvicorn raises the signal again when it has ended in order: that is no failure
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    uvicorn.run(
        make_app(service),
        host=settings.bind,
        port=settings.port,
        log_config=None,
        access_log=False,
        server_header=False,
        timeout_keep_alive=65,
        timeout_graceful_shutdown=settings.grace_seconds,
    )
    return 0


def build_service(settings: Settings, clock: Callable[[], float] = time.time) -> Service:
    """The parts, wired; nothing runs yet.

    Args:
        settings: What people have set.
        clock: Seconds since the epoch, by which arrivals are put into ticks.

    Raises:
        LedgerError: The URL of the database or the file of tokens is wrong.
    """
    url = settings.database.get_secret_value()
    check_url(url)
    metrics = Metrics()
    connection = LedgerConnection(partial(PostgresLedger, url, clock=clock))
    return Service(
        connection=connection,
        committer=GroupCommitter(connection.ledger, settings.commit_records, metrics),
        maintenance=PartitionMaintenance(connection, settings.retention_days, metrics),
        tokens=TokenStore(settings.tokens_file),
        memory_limit=BodyMemoryLimit(settings.waiting_bytes, metrics),
        metrics=metrics,
        body_bytes=settings.body_bytes,
    )


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m sluice_ledger.server", description=__doc__)
    commands = parser.add_subparsers(dest="command")
    token = commands.add_parser("token", help="print a new token, and its entry for the file")
    token.add_argument("name", help="who will hold it")
    token.add_argument("scopes", nargs="+", choices=[str(scope) for scope in Scope])
    return parser.parse_args()


def _print_token(name: str, scopes: list[str]) -> int:
    """The token on the first line, to be given away; its entry on the second, to be kept."""
    token = generate_token()
    entry = {"name": name, "sha256": token_digest(token), "scopes": scopes}
    sys.stdout.write(f"{token}\n{json.dumps(entry)}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
