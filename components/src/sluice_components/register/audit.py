"""Records training and registration in the audit log. A failure to do so fails no run."""

import logging
import os
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from sluice_ledger.audit import AuditEvent, AuditKind, derive_event_id
from sluice_ledger.audit.folder import EVENTS, EventFolder
from sluice_ledger.errors import LedgerError
from sluice_package.package import ModelPackage

from sluice_components.register.mlflow_run import name_run
from sluice_components.registry import RegisteredVersion
from sluice_components.registry_address import sqlite_file
from sluice_components.workspace import AUDIT_FOLDER

if TYPE_CHECKING:
    from sluice_ledger.interface import Ledger

URL_VARIABLE: Final = "SLUICE_LEDGER_URL"
STATE_TAG: Final = "sluice.audit"
EVENTS_TAG: Final = "sluice.audit.events"
"""The events of a version or refused run that the log lacks. `STATE_TAG` makes them searchable."""
_PENDING: Final = f"tags.`{STATE_TAG}` = 'pending'"
_MAX_RUN_TAG: Final = 5000
"""MLflow truncates a longer tag of a run."""
_DATA_KEYS: Final = (
    *("raw", "training", "holdout", "refit", "versions", "views"),
    *("source_rows", "training_rows", "holdout_rows", "refit_rows", "quarantined_rows"),
)

log = logging.getLogger(__name__)


def build_events(
    package: ModelPackage, name: str, version: RegisteredVersion | None, actor: str
) -> list[AuditEvent]:
    """Return the events of a run. It has no version if its model was refused."""
    now = datetime.now(UTC)
    is_registered = version is not None and version.digest == package.digest
    events = (
        [build_registration_event(package, version, actor)] if version and is_registered else []
    )
    if package.is_imported:
        return events
    run = version.run if version and is_registered else ""
    training = AuditEvent(
        id=derive_event_id(package.digest, name, actor, version is None),
        time=now,
        kind=AuditKind.TRAINING,
        actor=actor,
        digest=package.digest,
        data={"name": name, "run": run, "accepted": version is not None, **_describe(package)},
    )
    return [training, *events]


def build_registration_event(
    package: ModelPackage, version: RegisteredVersion, actor: str, *, is_copy: bool = False
) -> AuditEvent:
    """Return a registration. It repeats the lineage, because training may be in another log.

    The actor of a copy does not count as a trainer.
    """
    copied = {"copied": True} if is_copy else {}
    uri = f"models:/{version.name}/{version.version}"
    return AuditEvent(
        id=derive_event_id(uri, package.digest, version.run),
        time=datetime.now(UTC),
        kind=AuditKind.REGISTRATION,
        actor=actor,
        digest=package.digest,
        data={"uri": uri, "run": version.run, **copied, **_describe(package)},
    )


def record_events(
    client: Any,
    tracking_uri: str,
    name: str,
    version: RegisteredVersion | None,
    events: Sequence[AuditEvent],
) -> None:
    """Store events beside a local registry, and append them to the ledger of a cluster.

    A workspace keeps its events, because any number of local installations may serve it.
    """
    store, url = sqlite_file(tracking_uri), os.environ.get(URL_VARIABLE, "")
    try:
        if store is not None:
            EventFolder(store.parent / AUDIT_FOLDER).put(events)
        if url:
            _append_or_postpone(client, url, name, version, events)
    except Exception as error:
        from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

        if not isinstance(error, OSError | LedgerError | MlflowException | ValueError):
            raise
        log.warning("cannot record the run in the audit log: %s", error)


def _append_or_postpone(
    client: Any,
    url: str,
    name: str,
    version: RegisteredVersion | None,
    events: Sequence[AuditEvent],
) -> None:
    """Append the events and those that earlier runs postponed, or store them in MLflow."""
    from sluice_ledger.url import find_sqlite_file, open_ledger  # noqa: PLC0415 - slow to import

    if (file := find_sqlite_file(url)) is not None and not file.exists():
        return
    try:
        with closing(open_ledger(url)) as ledger:
            ledger.append_audit(events)
            _append_postponed(client, ledger, name)
    except LedgerError as error:
        if version is not None:
            _postpone(client, version, events)
        elif events:
            _postpone_refusal(client, name, events[0])
        log.warning("the next training run will record this one in the audit log: %s", error)


def _append_postponed(client: Any, ledger: "Ledger", name: str) -> None:
    """Append the postponed events of all versions, and of the refused runs of one model."""
    for earlier in client.search_model_versions(_PENDING):
        ledger.append_audit(EVENTS.validate_json(earlier.tags.get(EVENTS_TAG, "[]")))
        client.delete_model_version_tag(earlier.name, earlier.version, STATE_TAG)
        client.delete_model_version_tag(earlier.name, earlier.version, EVENTS_TAG)
    for run in _search_runs(client, name, _PENDING):
        ledger.append_audit(EVENTS.validate_json(run.data.tags.get(EVENTS_TAG, "[]")))
        client.delete_tag(run.info.run_id, STATE_TAG)
        client.delete_tag(run.info.run_id, EVENTS_TAG)


def _postpone(client: Any, version: RegisteredVersion, events: Sequence[AuditEvent]) -> None:
    tags = client.get_model_version(version.name, version.version).tags
    waiting = {one.id: one for one in (*events, *EVENTS.validate_json(tags.get(EVENTS_TAG, "[]")))}
    text = EVENTS.dump_json(list(waiting.values())).decode()
    client.set_model_version_tag(version.name, version.version, EVENTS_TAG, text)
    client.set_model_version_tag(version.name, version.version, STATE_TAG, "pending")


def _postpone_refusal(client: Any, name: str, event: AuditEvent) -> None:
    """Store the event with the newest run of its package, because there is no version."""
    text = EVENTS.dump_json([event]).decode()
    if len(text) > _MAX_RUN_TAG:  # the run has the details
        short = replace(event, data={**event.data, "data": {}, "metrics": {}})
        text = EVENTS.dump_json([short]).decode()
    named = f"attributes.run_name = '{name_run(event.digest)}'"
    run, *_ = _search_runs(client, name, named)
    client.set_tag(run.info.run_id, EVENTS_TAG, text)
    client.set_tag(run.info.run_id, STATE_TAG, "pending")


def _search_runs(client: Any, name: str, query: str) -> Sequence[Any]:
    """Return the matching runs of a model, newest first."""
    experiment = client.get_experiment_by_name(name)
    return list(client.search_runs([experiment.experiment_id], query)) if experiment else []


def _describe(package: ModelPackage) -> dict[str, Any]:
    lineage, results = package.lineage, package.metrics
    return {
        "data": {key: lineage["data"][key] for key in _DATA_KEYS if key in lineage["data"]},
        "code": lineage["code"]["digest"],
        "commit": lineage["code"]["commit"],
        "parameters": lineage["parameters"]["digest"],
        "environment": lineage["environment"]["digest"],
        "imported": package.is_imported,
        "metrics": results.get("metrics", {}),
    }
