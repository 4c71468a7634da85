"""Remembers rolled-back packages by digest, so that another path or a deletion changes nothing."""

from contextlib import suppress
from pathlib import Path

from sluice_base.errors import CodedError
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Revision, parse_pins
from sluice_package.manifest import read_manifest

from sluice_operator.backend.local.model_servers import Resolve
from sluice_operator.local_mode.home import REJECTED, Home
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.rules.rejections import needs_lookup, rejects_model
from sluice_operator.rollout.status import Status


class RejectedPackages:
    """Keeps one empty file for each package that a deployment has rolled back."""

    def __init__(self, home: Home, resolve: Resolve) -> None:
        self._home, self._resolve = home, resolve
        self._recorded: dict[str, object] = {}

    def find(self, spec: Spec, status: Status) -> str:
        """Record the outcomes of a status, and return `Observation.rejection`."""
        folder, wanted = (
            self._home.root / REJECTED / status.deployment,
            build_revision(status.deployment, spec),
        )
        outcomes = status.rejected, status.stable
        if self._recorded.get(status.deployment) != outcomes:
            with suppress(
                OSError
            ):  # a full disk must not delay a rollback, and the next pass retries
                self._record(folder, status)
                self._recorded[status.deployment] = outcomes
        if not (needs_lookup(status, wanted) and folder.is_dir()):
            return ""
        try:
            digest = wanted.digest or read_manifest(self._resolve(wanted)).digest
        except (CodedError, OSError):  # the serving engine reports it
            return ""
        is_rejected = (folder / digest.partition(":")[2]).is_file()
        return "is a package that this deployment has rolled back" if is_rejected else ""

    def _record(self, folder: Path, status: Status) -> None:
        for attempt in status.history:
            if rejects_model(status, attempt) and (name := _name_file(status, attempt.revision)):
                folder.mkdir(parents=True, exist_ok=True)
                (folder / name).touch()
        served = filter(None, (*status.promoted, status.stable))
        for revision in (one for one in served if one.name not in status.rejected):
            if name := _name_file(status, revision):
                (folder / name).unlink(missing_ok=True)


def _name_file(status: Status, revision: Revision) -> str:
    digest = revision.digest or parse_pins(status.identities).get(revision.name, "")
    return digest.partition(":")[2]
