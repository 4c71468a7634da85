"""Run the ledger service, or generate a token with `token NAME SCOPE...`."""

import argparse
import gc
import json
import logging
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from functools import partial

import uvicorn
from sluice_base.listening import listen

from sluice_ledger.archive.worker import ArchiveWorker
from sluice_ledger.audit.checkpoint import read_secrets
from sluice_ledger.audit.copies import Checkpointer, Keep, append_checkpoint
from sluice_ledger.errors import LedgerError
from sluice_ledger.postgres.engine import check_url
from sluice_ledger.postgres.store import PostgresLedger
from sluice_ledger.retention import Retention
from sluice_ledger.server.app import make_app
from sluice_ledger.server.auth import Scope, TokenStore, generate_token, token_digest
from sluice_ledger.server.config_map import ConfigMapCopy
from sluice_ledger.server.database import GroupCommitter, LedgerConnection, PartitionMaintenance
from sluice_ledger.server.handling import BodyMemoryLimit, Service
from sluice_ledger.server.metrics import Metrics
from sluice_ledger.server.settings import Settings, settings_of

GC_ALLOCATIONS = 50_000


def main() -> int:
    """Run the service until it is stopped. Return 1 if the settings are invalid."""
    given = _parse_arguments()
    if given.command == "token":
        return _print_token(given.name, given.scopes)
    try:
        settings = settings_of(os.environ)
        logging.basicConfig(
            level=settings.log_level, format="%(asctime)s %(levelname)s %(name)s: %(message)s"
        )
        service = build_service(settings)
    except LedgerError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    # A batch allocates thousands of objects without cycles, so collect garbage less often.
    gc.set_threshold(GC_ALLOCATIONS)
    # uvicorn raises the signal again after a graceful shutdown, which is not a failure.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    config = uvicorn.Config(
        make_app(service),
        # httptools does not limit headers, and drops the body of a request that offers HTTP/2.
        http="h11",
        log_config=None,
        access_log=False,
        server_header=False,
        timeout_keep_alive=65,
        timeout_graceful_shutdown=settings.grace_seconds,
    )
    try:
        listener = listen(settings.bind, settings.port)
    except OSError as error:
        sys.stderr.write(f"cannot listen on {settings.bind}, port {settings.port}: {error}\n")
        return 1
    server = uvicorn.Server(config)
    with suppress(KeyboardInterrupt):
        server.run([listener])
    return 0 if server.started else 1


def build_service(settings: Settings, clock: Callable[[], float] = time.time) -> Service:
    """Build the service's components without starting them.

    Args:
        settings: The service configuration.
        clock: Returns seconds since the epoch, used to assign records to ticks.

    Raises:
        LedgerError: The database URL or the token file is invalid.
    """
    url = settings.database.get_secret_value()
    check_url(url)
    metrics = Metrics()
    secrets = settings.subject_keys.get_secret_value().replace(",", " ").split()
    days = settings.retention_days
    retention = Retention(days=days, is_extensible=False) if days else Retention()
    connection = LedgerConnection(
        partial(
            PostgresLedger,
            url,
            clock=clock,
            secrets=secrets,
            retention=retention,
            archive=settings.archive_policy,
        )
    )
    checkpointer = Checkpointer(
        connection.ledger,
        partial(read_secrets, settings.audit_key_file),
        list(_list_places(settings, connection)),
        settings.checkpoint_seconds,
    )
    metrics.checkpoints_failing.set_function(checkpointer.is_failing)
    archiver = ArchiveWorker(
        lambda: nullcontext(connection.ledger()), lambda: bool(settings.archive)
    )
    metrics.archive_failing.set_function(lambda: archiver.is_failing)
    return Service(
        archiver=archiver,
        checkpointer=checkpointer,
        connection=connection,
        committer=GroupCommitter(connection.ledger, settings.commit_records, metrics),
        maintenance=PartitionMaintenance(connection, retention, metrics),
        tokens=TokenStore(settings.tokens_file),
        memory_limit=BodyMemoryLimit(settings.waiting_bytes, metrics),
        metrics=metrics,
        body_bytes=settings.body_bytes,
    )


def _list_places(settings: Settings, connection: LedgerConnection) -> Iterator[Keep]:
    if settings.checkpoint_file:
        yield partial(append_checkpoint, settings.checkpoint_file)
    if settings.checkpoint_config_map:
        yield ConfigMapCopy(settings.checkpoint_config_map, connection.ledger, os.environ).keep


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m sluice_ledger.server", description=__doc__)
    commands = parser.add_subparsers(dest="command")
    token = commands.add_parser("token", help="print a new token and its entry for the token file")
    token.add_argument("name", help="name of the client that will use the token")
    token.add_argument("scopes", nargs="+", choices=[str(scope) for scope in Scope])
    return parser.parse_args()


def _print_token(name: str, scopes: list[str]) -> int:
    """Print a new token for the client, then its entry for the token file on a second line."""
    token = generate_token()
    entry = {"name": name, "sha256": token_digest(token), "scopes": scopes}
    sys.stdout.write(f"{token}\n{json.dumps(entry)}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
