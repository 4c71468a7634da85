"""Keeps a revision on the package with which it was judged, even without `spec.model.digest`.

A path can be overwritten, and a new workspace numbers its versions from 1 again. Either would give
the traffic to another model when the revision's server next starts.
"""

from pathlib import Path

from sluice_base.text import Text
from sluice_core.errors import DamagedError, ModelNotFoundError, SpecError
from sluice_core.phase import Phase
from sluice_core.types import Revision
from sluice_package.atomic_write import write_text_atomically
from sluice_package.errors import PackageError
from sluice_package.manifest import read_manifest

from sluice_operator.backend.local.model_servers import Resolve
from sluice_operator.controller.restore import StatusFormatError, parse_status
from sluice_operator.local_mode.home import DIGESTS, Home
from sluice_operator.rollout.status import Status

_LOADING_PHASES = frozenset({Phase.INITIALIZING, Phase.PREPARING})


def require_same_package(resolve: Resolve, home: Home) -> Resolve:
    """Return a resolver that records each revision's digest, and rejects a replaced package."""

    def resolve_and_check(revision: Revision) -> Path:
        folder = resolve(revision)
        if revision.digest:
            return folder
        try:
            found = read_manifest(folder).digest
        except PackageError:  # the model server reports it
            return folder
        file = home.root / DIGESTS / revision.name
        recorded = file.read_text(errors="replace") if file.exists() else ""
        if found == recorded:
            return folder
        if recorded and _must_keep_package(home, revision.name):
            raise ModelNotFoundError(
                f"{revision.name}: {revision.uri} now has the package {found[:19]}, but this"
                f" revision served {recorded[:19]}",
                hint=Text(
                    "restore that package, or check the {--workspace} of {sluice up}. To roll out"
                    " the new package, set spec.model.digest to {}; without a stable model to"
                    " compare with, it then needs {sluice rollout promote --full}",
                    found,
                ),
                code="PackageReplaced",
            )
        file.parent.mkdir(exist_ok=True)
        write_text_atomically(file, found)
        return folder

    return resolve_and_check


def _must_keep_package(home: Home, revision: str) -> bool:
    try:
        status = parse_status(home.rollouts.find(revision.rpartition("-")[0]))
    except (DamagedError, StatusFormatError):
        return True
    except SpecError:  # a server's sample has no deployment
        return False
    return revision in _list_judged(status)


def _list_judged(status: Status) -> set[str]:
    """Return the revisions that have evidence. A new attempt has none while its model loads."""
    candidate = None if status.phase in _LOADING_PHASES else status.candidate
    revisions = (status.stable, status.previous, status.standby, candidate, *status.promoted)
    return {one.name for one in revisions if one}
