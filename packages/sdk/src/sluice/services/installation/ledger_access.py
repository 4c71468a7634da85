"""Opens the ledger that a command's options select: a URL, a cluster's, or the local one."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from sluice_components.predict.job import LEDGER_NAMESPACE, LEDGER_URL
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.url import find_sqlite_file, open_ledger
from sluice_operator.laptop.home import Home

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Backends, Target
from sluice.services.messages.notices import warn, warn_about_variable


@contextmanager
def open_named_ledger(
    target: Target, url: str | None, role: str, *, may_create: bool = False
) -> Iterator[Ledger]:
    """Open the ledger at `url`, or else that of the target.

    Args:
        target: The installation.
        url: The value of --ledger.
        role: The cluster's token to use, such as `label`, unless the user has set one.
        may_create: Whether to create a local ledger if the user clearly uses local mode.

    Raises:
        LedgerError: There is no such ledger.
        ClusterError: The cluster's ledger cannot be reached.
    """
    if target.backends:
        yield _open_directly(target, target.backends)
        return
    token = ""
    with ExitStack() as resources:
        if url:
            _require_file(url, "--ledger")
        elif not target.is_cluster:
            url = _find_local(target, may_create=may_create)
        elif url := os.environ.get(LEDGER_URL):
            _require_file(url, LEDGER_URL)
            warn_about_variable(LEDGER_URL, "ledger")
        else:
            from sluice.services.installation.cluster.services import connect  # noqa: PLC0415 - slow to import

            installation = resources.enter_context(connect(target))
            # Threads can use different roles, so the token must not pass through the environment.
            url = installation.select_records(installation.open_ledger(""), role)
            token = installation.find_ledger_token(role)
        yield resources.enter_context(closing(_open(url, token)))


def _open_directly(target: Target, backends: Backends) -> Ledger:
    from sluice.services.installation.cluster.services import connect  # noqa: PLC0415 - slow to import
    from sluice.services.installation.namespace_ledger import open_namespace_ledger  # noqa: PLC0415 - as above

    with connect(target) as installation:
        url = installation.open_ledger("")
        return open_namespace_ledger(url, backends.ledger_token_file, installation.namespace)


def _open(url: str, token: str) -> Ledger:
    if not (token and url.startswith(("http://", "https://"))):
        return open_ledger(url)
    from sluice_ledger.http_client import HttpLedger  # noqa: PLC0415 - slow to import

    return HttpLedger(url, lambda: token, os.environ.get(LEDGER_NAMESPACE, ""))


@contextmanager
def open_target_ledger(target: Target, role: str) -> Iterator[Ledger]:
    """Open the existing ledger of an installation, for the Python API.

    Raises:
        LedgerError: There is no such ledger.
        ClusterError: The cluster's ledger cannot be reached.
    """
    if not choose_installation(target).has_ledger():
        raise LedgerError(
            f"there is no ledger in {target.home}; deploy a model first, specify the state"
            " directory with `Client(home=...)`, or use `Client(namespace=...)` for a cluster",
            code="LedgerNotFound",
        )
    with open_named_ledger(target, None, role) as ledger:
        yield ledger


def _require_file(url: str, setting: str) -> None:
    file = find_sqlite_file(url)
    if file and not file.exists():
        raise LedgerError(
            f"there is no ledger at {file.resolve()}; check the path in {setting}, or omit"
            f" {setting} to use the installation's ledger",
            code="LedgerNotFound",
        )


def _find_local(target: Target, *, may_create: bool) -> str:
    home = Home(root=target.home)
    if not (home.root / "ledger.db").exists():
        # Labels may arrive before the first `sluice up`.
        if not (may_create and (target.is_home_given or home.deployments())):
            raise LedgerError(
                f"there is no ledger in {home.root.resolve()}; add -n NAMESPACE for a cluster,"
                " specify the state directory with --home, or a remote ledger with --ledger",
                code="LedgerNotFound",
            )
        warn(
            f"creating a new ledger in {home.root.resolve()}; to use another one, add -n NAMESPACE"
            " for a cluster, or specify the state directory with --home"
        )
    home.create()
    return home.ledger_url
