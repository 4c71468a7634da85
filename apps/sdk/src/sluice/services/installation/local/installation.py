"""The installation of local mode."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from sluice_base.masking import hide_passwords
from sluice_base.text import USE_CLUSTER, Text
from sluice_core.user import find_user
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.home import NAMESPACE, PENDING_AUDIT, Home
from typing_extensions import override

from sluice.services import defaults
from sluice.services.installation.base_url import describe_base_urls
from sluice.services.installation.home import TOKEN_FILE, find_endpoint, open_home
from sluice.services.installation.interface import Installation, NextStep, Objects
from sluice.services.installation.local import control
from sluice.services.installation.local.checkpoints import COPY_VARIABLE, list_checkpoint_files
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.router import Router
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target, format_hint
from sluice.services.messages.notices import warn

if TYPE_CHECKING:
    from sluice_core.api.load import Documents
    from sluice_core.api.v1alpha1 import Spec
    from sluice_core.types import Action, ActionVerb
    from sluice_ledger.audit.checkpoint import Checkpoint
    from sluice_ledger.interface import Ledger

    from sluice.services.installation.access import Access
    from sluice.services.installation.registry import Registry
    from sluice.services.installation.token_store import FileStore, SecretStore


class LocalInstallation(Installation):
    """A state directory."""

    refresh_seconds, poll_seconds, monitor_seconds = 0.5, 0.1, 1.0
    retraining_example = "project: sluice.yaml"
    record_bytes = (190, 150)
    sampling_advice = (
        "run `sluice ledger archive LOCATION --sample-rate {rate} --deployment {name}`"
    )
    retention_advice = ". Raise its retention period to at least {days} days."

    @override
    def exists(self) -> bool:
        return self._target.home.is_dir()

    @override
    def is_running(self) -> bool:
        return control.is_running(self._target.home)

    @override
    def is_unattended(self) -> bool:
        return control.is_unattended(self._target.home)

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
        home = open_home(self._target.home)
        if home.root.exists() and shutil.disk_usage(home.root).free < control.FULL_BYTES:
            warn(
                f"{home.root}: the disk is full, so the status may be outdated; a rollback still"
                " takes effect, but is not shown until you free some space"
            )
        return home.rollouts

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
        from sluice.services.installation.local.apply import apply_documents

        for name in apply_documents(wanted, self._target.home, base):
            on_applied(name)
        return self._target

    @override
    def advise_after_apply(self, deployments: list[str]) -> Iterator[NextStep]:
        from sluice.services.installation.governance_objects import is_governed

        yield from map(NextStep, describe_base_urls(self._target, deployments))
        if deployments and not self.is_running():
            yield NextStep("Sluice is not running; start it with `sluice up`", is_warning=True)
        elif deployments and is_governed(self.open_rollouts(), {}):
            approvals = format_hint(self._target, "approvals")
            yield NextStep(f"a change may need approval; to check, run {approvals}")

    @override
    def replace_spec(self, wanted: Documents, body: Object) -> None:
        from sluice.services.installation.local.apply import apply_documents

        apply_documents(wanted, self._target.home, Path.cwd())

    @override
    def replace_model(self, body: Object, model: Object) -> None:
        from sluice_core.api.load import parse_documents

        kept = body["metadata"].keys() & {"name", "labels", "annotations"}
        wanted = {key: body[key] for key in ("apiVersion", "kind")}
        wanted["metadata"] = {key: body["metadata"][key] for key in kept}
        self.replace_spec(
            parse_documents([wanted | {"spec": body["spec"] | {"model": model}}]), body
        )

    @override
    def delete(self, name: str) -> str:
        from sluice.services.installation.local.apply import delete_object

        return delete_object(name, self._target.home)

    @override
    def ensure_running(self, workspace: Path) -> None:
        control.ensure_running(self._target.home, workspace)

    @override
    def create(self) -> None:
        open_home(self._target.home).create()

    @override
    def is_listening(self) -> bool:
        return find_endpoint(Home(root=self._target.home)) is not None

    @override
    def warn_if_absent(self) -> None:
        pass

    @override
    def find_workspace(self, default: Path | None = None) -> Path:
        endpoint = find_endpoint(Home(root=self._target.home))
        running = endpoint and endpoint.workspace
        return running or default or self._target.workspace or DEFAULT_WORKSPACE

    @override
    def check_workspace(self, workspace: Path) -> None:
        control.check_workspace(self._target.home, workspace)

    @override
    def request_action(
        self,
        rollouts: Rollouts,
        name: str,
        verb: ActionVerb,
        revision: str,
        reason: str,
        *,
        key: str,
        step: int | None,
        holds: tuple[str, ...] | None,
    ) -> Action:
        return open_home(self._target.home).ask(
            name, verb, revision, reason, key, step=step, holds=holds
        )

    @override
    @contextmanager
    def share_login(self) -> Iterator[Target]:
        yield self._target

    @override
    def open_access(self) -> Access:
        from sluice.services.installation.local.access import LocalAccess

        return LocalAccess(self._target)

    @override
    def open_services(self, *, required: bool = True) -> AbstractContextManager[None]:
        return nullcontext()

    @override
    def open_ledger(self, role: str, *, may_create: bool = False) -> AbstractContextManager[Ledger]:
        from sluice.services.installation.local.ledger import open_local_ledger

        return closing(open_local_ledger(self._target, may_create=may_create))

    @override
    def read_retention(self) -> timedelta | None:
        return Home(root=self._target.home).read_retention()

    @override
    def assume_retention(self, spec: Spec) -> timedelta | None:
        return self.read_retention()

    @override
    @contextmanager
    def locate_prediction_log(self) -> Iterator[tuple[str, str]]:
        from sluice.services.installation.local.router import find_router

        yield find_router(self._target.home), (self._target.home / TOKEN_FILE).read_text()

    @override
    def locate_pending_events(self, role: str) -> tuple[Path, str]:
        return self._target.home / PENDING_AUDIT, NAMESPACE

    @override
    def load_checkpoints(self) -> dict[str, list[Checkpoint]]:
        from sluice_ledger.audit.copies import read_checkpoints

        files = list_checkpoint_files(self._target.home)
        for missing in (one for one in files[1:] if not one.exists()):
            warn(f"{missing}, which {COPY_VARIABLE} names, does not exist")
        return {str(one): read_checkpoints(one) for one in files if one.exists()}

    @override
    @contextmanager
    def open_registry(
        self, workspace: Path, named: str | None, *, store: bool
    ) -> Iterator[Registry]:
        from sluice.services.installation.registry import Registry, find_user_registry

        has_own = named is None or self.has_registry(workspace)
        uri = named or ("" if has_own else find_user_registry())
        yield Registry(
            uri=uri or self.locate_registry(workspace),
            place=hide_passwords(uri) or str(workspace),
            target=self._target,
            workspace=None if uri else workspace,
        )

    @override
    def open_served_registry(self, workspace: Path) -> AbstractContextManager[Registry]:
        return self.open_registry(workspace, None, store=True)

    @override
    @contextmanager
    def open_destination(self, workspace: Path, named: str) -> Iterator[tuple[str, str]]:
        if named:
            yield named, ""
            return
        if workspace == DEFAULT_WORKSPACE and not self.has_registry(workspace):
            text = "creating a local model registry in {}; to register in a cluster instead, {}"
            warn(Text(text, workspace, USE_CLUSTER))
        artifacts = self.prepare_registry(workspace)
        yield self.locate_registry(workspace), artifacts

    @override
    def locate_registry(self, workspace: Path) -> str:
        from sluice.services.installation.registry import tracking_uri

        return tracking_uri(workspace)

    @override
    def prepare_registry(self, workspace: Path) -> str:
        from sluice_components.workspace import make_workspace

        make_workspace(workspace)
        return str(workspace.absolute() / "artifacts")

    @override
    @contextmanager
    def locate_online_store(self) -> Iterator[str]:
        from sluice_features.online import find_store_url

        yield find_store_url(os.environ, self._target.home)

    @override
    def locate_backups(self) -> AbstractContextManager[str]:
        return nullcontext("")

    @override
    def copy_erasures(self) -> None:
        """Do nothing, because local mode has no scheduled backups."""

    @override
    @contextmanager
    def open_router(self, name: str) -> Iterator[Router]:
        from sluice.services.installation.local.router import find_router, read_example

        home = self._target.home
        yield Router(url=find_router(home), find_example=partial(read_example, home))

    @override
    def open_tokens(self, rollouts: Rollouts, secret: str, key: str) -> FileStore | SecretStore:
        from sluice.services.installation.token_store import FileStore

        home = Home(root=self._target.home)
        return FileStore(home, home.locate_tokens(secret, key))

    @override
    def advise_on_controller(self) -> str:
        return Text("run {sluice up}")

    @override
    def format_gateway(self) -> str:
        endpoint = find_endpoint(Home(root=self._target.home))
        return endpoint.url if endpoint else f"http://{defaults.HOST}:{defaults.PORT}"

    @override
    def format_monitor_check(self) -> str:
        if not self.is_running():
            return self._target.format_command("up")
        return shlex.join(["tail", str(self._target.home / "logs" / "controller.log")])

    @override
    def format_retention_change(self, days: int) -> str:
        return format_hint(self._target, "ledger", "retention", str(days))

    @override
    def locate_file(self, name: str = "") -> Path | None:
        return self._target.home / name

    @override
    def locate_recording_ledger(self) -> str:
        return Home(root=self._target.home).ledger_url

    @override
    def locate_version(self, version: ModelVersion, workspace: Path | None) -> ModelVersion:
        return replace(version, workspace=workspace)

    @override
    def list_deployments(self) -> list[Object]:
        if not (self._target.home / "objects").is_dir():
            return []
        return list(Home(root=self._target.home).objects.list(MODEL_DEPLOYMENT))

    @override
    def list_unerasable(self) -> tuple[str, ...]:
        return ()
