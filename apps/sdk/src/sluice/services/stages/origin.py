"""Copies what a package does not contain to another installation: its trainers and subjects."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_components.privacy.catalog import find_indexes, store_index
from sluice_core.signing.stage import StageStatement
from sluice_ledger.audit import AuditEvent
from sluice_ledger.audit.trainers import (
    build_forwarded_event,
    build_stated_event,
    read_origin,
    select_trainer_reports,
)
from sluice_package.package import ModelPackage

from sluice.services.audit_log.access import open_audit_log
from sluice.services.audit_log.events import deliver_pending, find_actor, submit_event
from sluice.services.installation.registry import Registry
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import warn

Indexes = Sequence[tuple[str, bytes]]


def forward_trainers(
    source: Target, workspace: Path, destination: Target, statement: StageStatement
) -> None:
    """Record the trainers in the next stage's log, with the details that this user may read.

    A trainer who promotes their own model is also recorded under their name in the next stage.
    """
    digest, claim, cause = statement.digest, statement.claim, "its audit log names none"
    reports: dict[str, AuditEvent] = {}
    try:
        deliver_pending(source, workspace)
        with open_audit_log(source) as ledger:
            for entry in select_trainer_reports(read_origin(ledger, digest)):
                reports.setdefault(entry.actor, entry.to_event())
    except KNOWN_ERRORS as error:
        cause = format_message(error)
    for name in claim.trainers:
        reports.setdefault(name, build_stated_event(digest, name, claim.stage, claim.ended_at))
    if not reports:
        warn(f"cannot pass the model's trainer from {claim.stage} to the next stage: {cause}")
    elif own := reports.get(find_actor(source)):
        reports.setdefault(find_actor(destination), own)
    for name, report in reports.items():
        submit_event(destination, build_forwarded_event(report, name))


def read_subject_indexes(registry: Registry, package: ModelPackage) -> Indexes:
    """Return the indexes of the data that a model learned from, or warn."""
    found: list[tuple[str, bytes]] = []
    with _warn_on_failure():
        found += find_indexes(registry.connect(), package.lineage["data"]["raw"])
    return found


def store_subject_indexes(registry: Registry, indexes: Indexes, artifacts: str = "") -> None:
    """Store the indexes that a registry lacks, or warn."""
    with _warn_on_failure():
        for project, content in indexes:
            store_index(registry.connect(), content, project, artifacts)


@contextmanager
def _warn_on_failure() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # noqa: BLE001 - each artifact store raises its own errors
        warn(
            "cannot copy the subject index, so an erasure in the destination will list this model"
            f" as unknown: {hide_passwords(str(error))}; fix that, and run this again"
        )
