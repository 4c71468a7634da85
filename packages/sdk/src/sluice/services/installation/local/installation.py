"""The installation of local mode."""

from collections.abc import Callable
from pathlib import Path

from sluice_core.api.load import Documents
from sluice_core.user import find_user
from sluice_kube.resources import Object
from sluice_operator.controller.rollouts import Rollouts
from typing_extensions import override

from sluice.services.installation.home import open_home
from sluice.services.installation.interface import Installation, Objects
from sluice.services.installation.local import control
from sluice.services.installation.local.apply import apply_documents, delete_object
from sluice.services.installation.target import Target


class LocalInstallation(Installation):
    """A state directory."""

    refresh_seconds = 0.5

    @override
    def exists(self) -> bool:
        return self._target.home.is_dir()

    @override
    def is_running(self) -> bool:
        return control.is_running(self._target.home)

    @override
    def has_ledger(self) -> bool:
        return (self._target.home / "ledger.db").exists()

    @override
    def has_registry(self, workspace: Path) -> bool:
        return (workspace / "mlflow.db").exists()

    @override
    def find_user(self, rollouts: Rollouts | None = None) -> str:
        return find_user()

    @override
    def open_rollouts(self) -> Rollouts:
        return open_home(self._target.home).rollouts

    @override
    def open_objects(self) -> Objects:
        return open_home(self._target.home)

    @override
    def apply(
        self,
        wanted: Documents,
        *,
        source: str,
        base: Path,
        on_applied: Callable[[str], None] = lambda _: None,
    ) -> Target:
        for name in apply_documents(wanted, self._target.home, base):
            on_applied(name)
        return self._target

    @override
    def replace_spec(self, wanted: Documents, body: Object) -> None:
        apply_documents(wanted, self._target.home, Path.cwd())

    @override
    def delete(self, name: str) -> str:
        return delete_object(name, self._target.home)

    @override
    def ensure_running(self, workspace: Path) -> None:
        control.ensure_running(self._target.home, workspace)
