"""`sluice rollout backtest`: runs a backtest on this machine, for local mode or a cluster.

The connection to the ledger alone decides whether a result is trusted.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

from sluice_base.text import Text
from sluice_components.errors import ComponentError
from sluice_components.ingest.source_file import join_address
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import choose_stable
from sluice_components.predict.progress import OnRows
from sluice_components.project.load import load_project
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.types import REGISTRY_PREFIX, Verdict
from sluice_kube.errors import ClusterError
from sluice_kube.resources import Object
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_operator.controller.restore import parse_status
from sluice_operator.rollout.status import Status

from sluice.services.audit_log.events import find_actor
from sluice.services.backtest.result import BacktestResult
from sluice.services.backtest.run import BacktestOptions, Place, run_backtest
from sluice.services.defaults import PROJECT_FILE
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.interface import Installation
from sluice.services.installation.registry import Registry
from sluice.services.installation.target import Target, format_hint
from sluice.services.rollouts.waiting import find_desired

OpenLedger = Callable[[Installation, Object], AbstractContextManager[Ledger]]


@contextmanager
def open_as_user(installation: Installation, body: Object) -> Iterator[Ledger]:
    """Use the trusted token where a policy requires it. The result reports if there is none."""
    with ExitStack() as stack:
        ledger = None
        if "governance" in body["status"]:
            with suppress(ClusterError):
                ledger = stack.enter_context(installation.open_ledger("backtest"))
        yield ledger or stack.enter_context(installation.open_ledger("training"))


@contextmanager
def open_as_training_job(installation: Installation, _body: Object) -> Iterator[Ledger]:
    """Store no trusted result, even with direct access to the database or a stronger token."""
    with installation.open_ledger("training") as ledger:
        yield cast("Ledger", _UntrustedLedger(ledger))


class _UntrustedLedger:
    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def __getattr__(self, name: str) -> Any:
        return getattr(self._ledger, name)

    def put_document(self, key: DocumentKey, body: str, version: int | None = None) -> int | None:
        if key.kind is DocumentKind.TRUSTED_BACKTEST:
            raise LedgerError("this author cannot store a trusted backtest", code="Forbidden")
        return self._ledger.put_document(key, body, version)


def backtest_here(
    target: Target,
    name: str,
    options: BacktestOptions,
    on_rows: OnRows,
    *,
    model: str = "",
    model_registry: str = "",
    workspace: Path | None = None,
    open_ledger: OpenLedger = open_as_user,
) -> BacktestResult:
    """Backtest a model. See `run_backtest` for its registry and for the errors."""
    if options.table and options.recorded:
        raise SpecError(
            Text("a table cannot be combined with {--recorded}"),
            hint="omit one of them",
            code="ConflictingArguments",
        )
    installation = choose_installation(target)
    body = installation.open_rollouts().find(name)
    spec = installation.open_objects().in_force(Spec.model_validate(body["spec"]), {})
    stable = choose_stable(body).uri
    with (
        installation.open_served_registry(installation.find_workspace(workspace)) as registry,
        open_ledger(installation, body) as ledger,
    ):
        place = Place(
            body=body,
            spec=spec,
            registry=registry.uri,
            ledger=ledger,
            actor=find_actor(target),
        )
        choice = ModelChoice(uri=model) if model else _find_candidate(body, stable, registry)
        options = replace(options, project=options.project or _find_project(spec, stable))
        if options.table and (options.base or options.project not in {None, PROJECT_FILE}):
            table = join_address(str(Path.cwd()), options.table.removeprefix("sqlite:///"))
            options = replace(options, table=table)
        result = run_backtest(place, choice, options, on_rows, model_registry)
    return add_retry(result, target, parse_status(body))


def add_retry(result: BacktestResult, target: Target, status: Status) -> BacktestResult:
    """Name the command that starts a Safe model again, if it was the latest to be rolled back."""
    tried = (one.revision for one in status.history if one.revision.name in status.rejected[-1:])
    is_rejected = any(one.uri == result.candidate or one.digest == result.digest for one in tried)
    if result.verdict != Verdict.SAFE or not is_rejected:
        return result
    retry = format_hint(target, "rollout", "retry", status.deployment)
    effect = Text("{} It was rolled back earlier, so start it with {}.", result.effect, retry)
    return replace(result, effect=effect)


def _find_candidate(body: Object, stable: str, registry: Registry) -> ModelChoice:
    """Return the model that waits or is being rolled out, or else the newest version."""
    desired, name = find_desired(body), _get_model_name(stable)
    is_over = body["status"].get("phase") == "RolledBack"
    if name and (desired is None or desired.uri == stable or is_over):
        newest = registry.find_newest(name)
        return ModelChoice(uri=f"{REGISTRY_PREFIX}{name}/{newest.version}" if newest else stable)
    return (
        ModelChoice(uri=desired.uri, digest=desired.digest) if desired else ModelChoice(uri=stable)
    )


def _find_project(spec: Spec, stable: str) -> Path | None:
    """Return the file that retraining uses, or the one here if it trains the same model."""
    with suppress(ComponentError):
        file = Path((spec.retraining and spec.retraining.project) or PROJECT_FILE)
        if file.is_file() and load_project(file).registered_name == _get_model_name(stable):
            return file
    return None


def _get_model_name(uri: str) -> str:
    return uri.split("/")[1] if uri.startswith(REGISTRY_PREFIX) else ""
