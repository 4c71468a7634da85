"""Support for commands that also work in a namespace without an installation.

An operator can manage deployments in other namespaces than its own.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from sluice_base.text import get_text
from sluice_kube.errors import ClusterError

from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice.services.installation.cluster_services import ClusterServices


@contextmanager
def connect_if_installed(target: Target) -> Iterator["ClusterServices | None"]:
    """Open the installation, or warn and yield None if the user can see none in the namespace."""
    from sluice.services.installation.cluster_services import connect  # noqa: PLC0415 - slow to import

    with ExitStack() as resources:
        installation = None
        try:
            installation = resources.enter_context(connect(target))
        except ClusterError as error:
            if error.code not in {"NotInstalled", "Forbidden"}:
                raise
            warn(get_text(error))
        yield installation


def warn_if_not_installed(target: Target) -> None:
    """Warn if the target is a namespace without Sluice, which is usually a mistyped name."""
    from sluice.services.installation.cluster_services import connect  # noqa: PLC0415 - slow to import

    try:
        with connect(target):
            pass
    except ClusterError as error:
        if error.code == "NotInstalled":
            warn(get_text(error))
