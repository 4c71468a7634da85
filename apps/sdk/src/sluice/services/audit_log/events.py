"""Records what commands do in the audit log. An unavailable log delays an event, not a command.

This module also redacts entries, and records restores that Sluice did not perform.
"""

import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from threading import Event, Thread
from typing import Any, Final

from sluice_base.text import Text
from sluice_components.workspace import AUDIT_FOLDER
from sluice_core.user import find_login, find_user
from sluice_kube.errors import SluiceError
from sluice_ledger.audit import AuditEvent, AuditKind, derive_event_id
from sluice_ledger.audit.folder import EventFolder
from sluice_ledger.audit.trainers import build_forwarded_event, select_trainer_reports
from sluice_ledger.errors import LedgerError
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import open_ledger
from sluice_operator.local_mode.home import PENDING_AUDIT, Home

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn

_ROLES: Final = ("training", "erase")
"""The cluster's ledger tokens with which commands write."""
POLL_SECONDS: Final = 1.0
_NO_LEDGER: Final = frozenset({"NotInstalled", "ComponentNotInstalled"})
_ERRORS: Final = (LedgerError, SluiceError, OSError)

_log = logging.getLogger(__name__)


def record_event(
    target: Target,
    kind: AuditKind,
    event_id: str,
    *,
    data: Mapping[str, Any],
    deployment: str = "",
) -> None:
    """Record something that the user has just done. See `submit_event`."""
    event = AuditEvent(
        id=event_id,
        time=datetime.now(UTC),
        kind=kind,
        deployment=deployment,
        data=data,
    )
    submit_event(target, event)


def submit_event(target: Target, event: AuditEvent) -> None:
    """Append an event with the user as its actor. If that fails, keep it on disk and warn."""
    role = "erase" if event.kind is AuditKind.ERASURE else "training"
    try:
        folder, namespace = _locate_pending(target, role)
        event = replace(event, actor=event.actor or find_actor(target), namespace=namespace)
        if not _deliver(target, role, folder, (event,)):
            folder.put([event])
    except _ERRORS as error:
        warn(Text("cannot record this in the audit log: {}", error))


def forward_training(target: Target, workspace: Path, digest: str) -> None:
    """Record in a cluster who trained or imported a package of a workspace.

    This user's login name is replaced by their name in the cluster, which their approvals have.
    """
    events = EventFolder(workspace / AUDIT_FOLDER).list_events()
    for event in select_trainer_reports(one for one in events if one.digest == digest):
        trainer = find_actor(target) if event.actor == find_login() else event.actor
        submit_event(target, build_forwarded_event(event, trainer))


def find_actor(target: Target) -> str:
    """Return the user's name in a cluster, or else on this machine."""
    with suppress(SluiceError):
        return choose_installation(target).find_user()
    return find_user()


def deliver_pending(target: Target, workspace: Path) -> None:
    """Append the events that wait on this machine, or warn that the log lacks them."""
    if target.backends:  # the console's Pod has no kubeconfig, and runs no commands that log events
        return
    folders = [(role, _locate_pending(target, role)[0]) for role in _ROLES]
    if target.traits.reads_local_files:
        folders[1:] = [("", EventFolder(workspace / AUDIT_FOLDER, keep=True))]
    for role, folder in folders:
        if folder.list_files():
            _deliver(target, role, folder)


@contextmanager
def follow_pending(home: Home, workspace: Path) -> Iterator[None]:
    """Deliver the events of local commands and training runs for the duration of the block."""
    stop = Event()
    Thread(target=_follow, args=(home, workspace, stop), name="audit-files", daemon=True).start()
    try:
        yield
    finally:
        stop.set()


def _follow(home: Home, workspace: Path, stop: Event) -> None:
    pending = EventFolder(home.root / PENDING_AUDIT)
    kept = EventFolder(workspace / AUDIT_FOLDER, keep=True)
    delivered: list[Path] = []
    problem = ""
    while not stop.is_set():
        try:
            if (files := kept.list_files()) != delivered or pending.list_files():
                _deliver_locally(home, pending, kept)
                delivered, problem = files, ""
        except _ERRORS as error:
            if str(error) != problem:
                _log.warning("Cannot write the audit log, will retry: %s", problem := str(error))
        stop.wait(POLL_SECONDS)


def _deliver_locally(home: Home, *folders: EventFolder) -> None:
    with closing(open_ledger(home.ledger_url)) as ledger:
        for invalid in (one for folder in folders for one in folder.deliver(ledger)):
            _log.warning("Cannot add an event to the audit log: %s", invalid)


def _deliver(
    target: Target, role: str, folder: EventFolder, new: Sequence[AuditEvent] = ()
) -> bool:
    """Append a folder's events and new ones. Return False if they must wait."""
    if not choose_installation(target).has_ledger():
        return False  # `sluice up` creates the ledger and delivers them
    try:
        with open_named_ledger(target, None, role) as ledger:
            for invalid in folder.deliver(ledger):
                warn(f"cannot add an event to the audit log: {invalid}")
            if new:
                ledger.append_audit(new)
    except _ERRORS as error:
        if getattr(error, "code", "") in _NO_LEDGER:
            return True
        warn(
            Text(
                "cannot add to the audit log yet: {}; the event waits in {} until you run {}",
                error,
                folder.path,
                target.name_command("audit", "log"),
            )
        )
        return False
    return True


def _locate_pending(target: Target, role: str) -> tuple[EventFolder, str]:
    """Return the folder of the undelivered events that need a token, and their namespace."""
    folder, namespace = choose_installation(target).locate_pending_events(role)
    return EventFolder(folder), namespace


def redact_entries(target: Target, url: str | None, entries: Collection[int], reason: str) -> int:
    """Delete the actor and data of entries, and return how many still had them.

    Raises:
        LedgerError: The reason is empty, or an entry does not exist or cannot be redacted.
    """
    with open_named_ledger(target, url, "erase") as ledger:
        count = ledger.redact_audit(entries, actor=find_actor(target), reason=reason)
        if isinstance(ledger, SqliteLedger):  # also without new entries, so that a retry helps
            ledger.purge()
        return count


def record_restore(target: Target, url: str | None, reason: str) -> None:
    """Record that the ledger's database was restored to an earlier state.

    Raises:
        LedgerError: The reason is empty, or the log cannot be written.
    """
    if not reason.strip():
        raise LedgerError("specify the reason for the restore", code="InvalidAuditEvent")
    now = datetime.now(UTC)
    event = AuditEvent(
        id=derive_event_id(now),
        time=now,
        kind=AuditKind.RESTORE,
        actor=find_actor(target),
        data={"reason": reason},
    )
    with open_named_ledger(target, url, "training") as ledger:
        ledger.append_audit([event])
