"""The installation in a cluster."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, cast

from sluice_base.environment import PROXY_BYPASS, STORE_LOCK
from sluice_base.text import Text
from sluice_core.api.load import Documents
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Action, ActionVerb
from sluice_kube.client import KubernetesClient
from sluice_kube.errors import ForbiddenError
from sluice_kube.resources import MODEL_DEPLOYMENT, Object
from sluice_operator.controller.rollouts import Rollouts
from sluice_operator.local_mode.home import PENDING_AUDIT
from typing_extensions import override

from sluice.services.installation.cluster.objects import (
    ClusterObjects,
    apply_documents,
    delete_object,
)
from sluice.services.installation.cluster.presence import (
    connect_if_installed,
    warn_if_not_installed,
)
from sluice.services.installation.cluster_services import ClusterServices, connect, log_in
from sluice.services.installation.interface import Installation, NextStep, Objects
from sluice.services.installation.model_version import ModelVersion
from sluice.services.installation.router import Router
from sluice.services.installation.target import DEFAULT_WORKSPACE, Target, format_hint
from sluice.services.messages.notices import warn, warn_about_variable

if TYPE_CHECKING:
    from sluice_ledger.audit.checkpoint import Checkpoint
    from sluice_ledger.interface import Ledger

    from sluice.services.installation.access import Access
    from sluice.services.installation.registry import Registry
    from sluice.services.installation.token_store import FileStore, SecretStore


class ClusterInstallation(Installation):
    """One namespace of a cluster, with the user's credentials."""

    refresh_seconds, poll_seconds, monitor_seconds = 2.0, 2.0, 10.0
    retraining_example = "cronJob: NAME"
    record_bytes = (410, 500)
    sampling_advice = "set ledger.archive.bucket, and ledger.archive.sampleRates.{name} to {rate}"
    retention_advice = (
        " by default. Declare labels.maturity on the gate, or set the chart value"
        " ledger.settings.retentionDays to at least {days}."
    )

    @override
    def exists(self) -> bool:
        return True

    @override
    def is_running(self) -> bool:
        return True

    @override
    def is_unattended(self) -> bool:
        return False

    @override
    def has_ledger(self) -> bool:
        return True

    @override
    def has_registry(self, workspace: Path) -> bool:
        return True

    @override
    def find_user(self, rollouts: Rollouts | None = None) -> str:
        api = cast("KubernetesClient", rollouts.cluster) if rollouts else log_in(self._target)[0]
        return api.whoami()

    @override
    def open_rollouts(self) -> Rollouts:
        cluster, namespace, context = log_in(self._target)
        where = f"context {context}" if context else "this cluster"
        return Rollouts(
            cluster=cluster,
            namespace=namespace,
            place=f"namespace {namespace} of {where}",
            advice_if_empty=Text("check {-n} and {--context}, or apply a ModelDeployment"),
        )

    @override
    def open_objects(self) -> Objects:
        return ClusterObjects(self._target)

    @override
    def apply(
        self,
        wanted: Documents,
        *,
        source: str,
        base: Path,
        on_applied: Callable[[str], None] = lambda _: None,
    ) -> Target:
        return apply_documents(wanted, source, self._target, on_applied)

    @override
    def advise_after_apply(self, deployments: list[str]) -> Iterator[NextStep]:
        for name in deployments:
            watch = format_hint(self._target, "rollout", "watch", name)
            yield NextStep(f"to follow the rollout, run {watch}")

    @override
    def replace_spec(self, wanted: Documents, body: Object) -> None:
        objects = ClusterObjects(self._target)
        objects.in_force(wanted.deployments[0].spec, wanted.gates)  # checks its templates
        objects.api.replace(MODEL_DEPLOYMENT, {"metadata": body["metadata"], "spec": body["spec"]})

    @override
    def replace_model(self, body: Object, model: Object) -> None:
        update = {"metadata": body["metadata"], "spec": body["spec"] | {"model": model}}
        ClusterObjects(self._target).api.replace(MODEL_DEPLOYMENT, update)

    @override
    def delete(self, name: str) -> str:
        return delete_object(name, self._target)

    @override
    def ensure_running(self, workspace: Path) -> None:
        pass

    @override
    def create(self) -> None:
        pass

    @override
    def is_listening(self) -> bool:
        return True

    @override
    def warn_if_absent(self) -> None:
        warn_if_not_installed(self._target)

    @override
    def find_workspace(self, default: Path | None = None) -> Path:
        return default or self._target.workspace or DEFAULT_WORKSPACE

    @override
    def check_workspace(self, workspace: Path) -> None:
        pass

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
        by = self.find_user(rollouts)
        return rollouts.ask(name, verb, revision, reason, by, key=key, step=step, holds=holds)

    @override
    @contextmanager
    def share_login(self) -> Iterator[Target]:
        from sluice.services.installation.cluster.access import open_session

        with PROXY_BYPASS:  # otherwise port-forwards would change variables that other threads read
            yield replace(self._target, session=open_session(self._target))

    @override
    def open_access(self) -> Access:
        from sluice.services.installation.cluster.access import ClusterAccess

        return ClusterAccess(self._target)

    @override
    def open_services(
        self, *, required: bool = True
    ) -> AbstractContextManager[ClusterServices | None]:
        return connect(self._target) if required else connect_if_installed(self._target)

    @override
    def open_ledger(self, role: str, *, may_create: bool = False) -> AbstractContextManager[Ledger]:
        from sluice.services.installation.cluster.ledger import open_cluster_ledger

        return open_cluster_ledger(self._target, role)

    @override
    def read_retention(self) -> timedelta | None:
        from sluice_ledger.http_client import HttpLedger

        with self.open_ledger("operator") as ledger:
            return ledger.read_retention_limit() if isinstance(ledger, HttpLedger) else None

    @override
    def assume_retention(self, spec: Spec) -> timedelta:
        from sluice_ledger.retention import DEFAULT_DAYS, compute_needed_days

        needed = (compute_needed_days(one.labels.maturity) for one in spec.gates if one.labels)
        return timedelta(days=max((DEFAULT_DAYS, *needed)))

    @override
    @contextmanager
    def locate_prediction_log(self) -> Iterator[tuple[str, str]]:
        from httpx import URL

        if given := os.environ.get("SLUICE_LEDGER_URL"):
            namespace = URL(given).params.get("namespace") or self._target.namespace
            yield str(URL(given).copy_set_param("namespace", namespace)), ""
            return
        with connect(self._target) as services:
            url = URL(services.open_ledger()).copy_set_param("namespace", services.namespace)
            yield str(url), services.find_ledger_token("log")

    @override
    def locate_pending_events(self, role: str) -> tuple[Path, str]:
        from sluice_ledger.audit import derive_event_id

        api, namespace, _ = log_in(self._target)
        name = derive_event_id(api.host, namespace, role)
        state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
        return state / "sluice" / PENDING_AUDIT / name, namespace

    @override
    def load_checkpoints(self) -> dict[str, list[Checkpoint]]:
        from sluice_ledger.audit.checkpoint import CONFIG_MAP_KEY, parse_checkpoints

        with connect(self._target) as installation:
            name = installation.find_checkpoint_map()
            try:
                text = installation.read_config_map(name).get(CONFIG_MAP_KEY, "")
            except ForbiddenError:
                warn(f"you may not read the ConfigMap {name}, which has the kept checkpoints")
                return {}
        place = f"ConfigMap {name}"
        return {place: parse_checkpoints(text, place)} if text.strip() else {}

    @override
    def open_registry(
        self, workspace: Path, named: str | None, *, store: bool
    ) -> AbstractContextManager[Registry]:
        from sluice.services.installation.cluster.registry import open_registry

        return open_registry(self._target, named, store=store)

    @override
    def open_served_registry(self, workspace: Path) -> AbstractContextManager[Registry]:
        return self.open_registry(workspace, "", store=True)

    @override
    @contextmanager
    def open_destination(self, workspace: Path, named: str) -> Iterator[tuple[str, str]]:
        with STORE_LOCK, connect(self._target) as services:
            uri = services.open_registry()
            services.open_store()
            yield uri, ""

    @override
    def locate_registry(self, workspace: Path) -> str:
        return ""

    @override
    def prepare_registry(self, workspace: Path) -> str:
        return ""

    @override
    @contextmanager
    def locate_online_store(self) -> Iterator[str]:
        from sluice_features.online import STORE_VARIABLE, find_store_url

        if not os.environ.get(STORE_VARIABLE):
            with connect(self._target) as services:
                yield services.open_feature_store()
            return
        if "KUBERNETES_SERVICE_HOST" not in os.environ:  # in a Pod, the variable is normal
            warn_about_variable(STORE_VARIABLE, "online store")
        yield find_store_url(os.environ, self._target.home)

    @override
    @contextmanager
    def locate_backups(self) -> Iterator[str]:
        with connect(self._target) as services:
            yield services.open_backups()

    @override
    def copy_erasures(self) -> None:
        with connect(self._target) as services:
            services.copy_erasures()

    @override
    def open_router(self, name: str) -> AbstractContextManager[Router]:
        from sluice.services.installation.cluster.gateway import open_gateway

        return open_gateway(self._target, name)

    @override
    def open_tokens(self, rollouts: Rollouts, secret: str, key: str) -> FileStore | SecretStore:
        from sluice.services.installation.token_store import SecretStore

        return SecretStore(rollouts.cluster, rollouts.namespace, secret, key)

    @override
    def advise_on_controller(self) -> str:
        return Text("run {} to find out why", format_hint(self._target, "doctor"))

    @override
    def format_gateway(self) -> str:
        return "GATEWAY"

    @override
    def format_monitor_check(self) -> str:
        # The doctor needs Sluice's namespace, not the model's.
        cluster = Target(kubeconfig=self._target.kubeconfig, context=self._target.context)
        return cluster.format_command("doctor")

    @override
    def format_retention_change(self, days: int) -> str:
        return (
            "`helm upgrade` for Sluice with"
            f" `--reuse-values --set ledger.settings.retentionDays={days}`"
        )

    @override
    def locate_file(self, name: str = "") -> Path | None:
        return None

    @override
    def locate_recording_ledger(self) -> str:
        from sluice_components.predict.job import LEDGER_URL

        return os.environ.get(LEDGER_URL, "")

    @override
    def locate_version(self, version: ModelVersion, workspace: Path | None) -> ModelVersion:
        return replace(version, cluster=self._target)

    @override
    def list_deployments(self) -> list[Object]:
        api, namespace, _ = log_in(self._target)
        return list(api.list(MODEL_DEPLOYMENT, namespace))

    @override
    def list_unerasable(self) -> tuple[str, ...]:
        return (
            "deleted rows in PostgreSQL's files until you run VACUUM FULL, and in its WAL",
            "deleted objects on the bundled object store's disk, for up to 30 minutes",
            "the spools of model servers, until the ledger receives and discards their records",
            "reasons in the logs of the operator and the monitor, until you delete those logs",
            "the reasons in retraining Jobs and their Pods, until you delete the Jobs",
            "archived logs of Kubeflow's steps, and runs that set a pipeline root of their own",
        )
