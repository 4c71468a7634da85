"""Records training and registration in the audit log. A failure to do so fails no run."""

import logging
import os
from collections.abc import Sequence
from contextlib import closing
from datetime import UTC, datetime
from typing import Any, Final

from sluice_ledger.audit import AuditEvent, AuditKind, derive_event_id
from sluice_ledger.audit.folder import EVENTS, EventFolder
from sluice_ledger.errors import LedgerError
from sluice_ledger.url import find_sqlite_file, open_ledger
from sluice_package.package import ModelPackage

from sluice_components.registry import RegisteredVersion
from sluice_components.registry_address import sqlite_file
from sluice_components.workspace import AUDIT_FOLDER

URL_VARIABLE: Final = "SLUICE_LEDGER_URL"
STATE_TAG: Final = "sluice.audit"
EVENTS_TAG: Final = "sluice.audit.events"
"""The events of a version that the log does not have yet. `STATE_TAG` makes them searchable."""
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
    package: ModelPackage, version: RegisteredVersion, actor: str
) -> AuditEvent:
    """Return a registration. It repeats the lineage, because training may be in another log."""
    uri = f"models:/{version.name}/{version.version}"
    return AuditEvent(
        id=derive_event_id(uri, package.digest, version.run),
        time=datetime.now(UTC),
        kind=AuditKind.REGISTRATION,
        actor=actor,
        digest=package.digest,
        data={"uri": uri, "run": version.run, **_describe(package)},
    )


def record_events(
    client: Any, tracking_uri: str, version: RegisteredVersion | None, events: Sequence[AuditEvent]
) -> None:
    """Store events beside a local registry, and append them to the ledger of a cluster.

    A workspace keeps its events, because any number of local installations may serve it.
    """
    from mlflow.exceptions import MlflowException  # noqa: PLC0415 - slow to import

    store, url = sqlite_file(tracking_uri), os.environ.get(URL_VARIABLE, "")
    try:
        if store is not None:
            EventFolder(store.parent / AUDIT_FOLDER).put(events)
        if url and ((file := find_sqlite_file(url)) is None or file.exists()):
            _append_or_postpone(client, url, version, events)
    except (OSError, LedgerError, MlflowException, ValueError) as error:
        log.warning("cannot record the run in the audit log: %s", error)


def _append_or_postpone(
    client: Any, url: str, version: RegisteredVersion | None, events: Sequence[AuditEvent]
) -> None:
    """Append the events and those that earlier runs postponed, or store them with the version."""
    try:
        with closing(open_ledger(url)) as ledger:
            ledger.append_audit(events)
            for earlier in client.search_model_versions(f"tags.`{STATE_TAG}` = 'pending'"):
                ledger.append_audit(EVENTS.validate_json(earlier.tags.get(EVENTS_TAG, "[]")))
                client.delete_model_version_tag(earlier.name, earlier.version, STATE_TAG)
                client.delete_model_version_tag(earlier.name, earlier.version, EVENTS_TAG)
    except LedgerError as error:
        if version is None:
            raise
        tags = client.get_model_version(version.name, version.version).tags
        waiting = {
            one.id: one for one in (*events, *EVENTS.validate_json(tags.get(EVENTS_TAG, "[]")))
        }
        text = EVENTS.dump_json(list(waiting.values())).decode()
        client.set_model_version_tag(version.name, version.version, EVENTS_TAG, text)
        client.set_model_version_tag(version.name, version.version, STATE_TAG, "pending")
        log.warning("the next training run will record this one in the audit log: %s", error)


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
