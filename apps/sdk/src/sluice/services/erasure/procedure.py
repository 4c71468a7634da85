"""Erases subjects, applies the erasure list again, and removes subjects from it.

A copy of the erasure list is kept apart from the ledger.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from itertools import product
from pathlib import Path
from typing import Final
from uuid import uuid4

from sluice_base.text import USE_CLUSTER, Text
from sluice_core.governance.settings import read_serving_spec
from sluice_kube.errors import ClusterError, ExternalError
from sluice_ledger.audit import AuditKind
from sluice_ledger.erasure import ErasureList
from sluice_ledger.erasure_files import (
    LIST_VARIABLE,
    find_local_list,
)
from sluice_ledger.errors import LedgerError
from sluice_ledger.mentions import is_distinctive

from sluice.errors import InvalidInputError
from sluice.services.audit_log.events import record_event
from sluice.services.backup.erasure_copy import FOLDER, ListCopy
from sluice.services.backup.repository import FolderRepository, open_repository
from sluice.services.erasure.free_text import (
    TextSearch,
    erase_audit_log,
    erase_files,
    erase_objects,
    search_registry,
)
from sluice.services.erasure.ledger import (
    erase_ledger,
    erase_spools,
    open_erasure_ledger,
    split_subjects,
)
from sluice.services.erasure.online_store import erase_online_store
from sluice.services.erasure.receipt import (
    Erasure,
    ErasureReceipt,
    ErasureStatus,
    Removal,
    StoreReceipt,
    describe_error,
)
from sluice.services.features.store_access import open_optional_store
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.errors import KNOWN_ERRORS
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.text import format_count

MAX_LENGTH: Final = 1024

Eraser = Callable[[Erasure], Removal | None]
"""Erases idempotently, and returns None if the installation has no such store."""
_TOPICS: Final = ("input", "output", "rejected", "labels", "events", "log")

_NO_COPY: Final = (
    "the release has no scheduled backups, so only the ledger has it; if you back up in another"
    " way, pass --list with a location for a copy, or a restore would undo this erasure"
)
_NOT_COPIED: Final = (
    "{}; a restore before the next backup would undo this erasure, so run a backup now, or pass"
    " --list with another location"
)
_UNREACHED: Final = "cannot reach the list's copy: {}"


def parse_subjects(values: Iterable[object]) -> list[str]:
    """Return subjects as requests name them: without outer spaces, and integers as text.

    Raises:
        InvalidInputError: There are none, or one is invalid. The message gives only its position.
    """
    subjects = []
    for number, value in enumerate(values, 1):
        whole = int(value) if isinstance(value, float) and value.is_integer() else value
        is_name = not (whole is None or isinstance(whole, float | bytes | bool))
        text = str(whole).strip()
        if not (is_name and 0 < len(text) <= MAX_LENGTH and text.isprintable()):
            raise InvalidInputError(
                f"subject {number} is invalid",
                hint=f"use an integer, or a text of 1 to {MAX_LENGTH:,} characters without control"
                " characters",
                code="InvalidSubject",
            )
        subjects.append(text)
    if not subjects:
        raise InvalidInputError(
            "no subjects were given", hint="name at least one", code="NoSubjects"
        )
    return subjects


def erase(erasure: Erasure) -> ErasureReceipt:
    """Erase the subjects from every store. A store that fails makes the receipt incomplete.

    Raises:
        LedgerError: There is no installation here.
    """
    _require_installation(erasure)
    return _run(replace(erasure, erasures=ErasureList.of(erasure.subjects)), "erase")


def reapply(erasure: Erasure) -> ErasureReceipt:
    """Erase everyone on the ledger's list or on its copy again, as after a restore.

    Raises:
        LedgerError: There is no installation here, or a list cannot be read.
        InvalidInputError: Both lists are empty.
    """
    _require_installation(erasure)
    with _open_copy(erasure) as copy:
        erasures = copy.read() if copy else ErasureList()
    with open_erasure_ledger(erasure) as ledger:
        erasures |= ledger.read_erasures() if ledger else ErasureList()
    if not erasures:
        where = f", and so is its copy in {copy.title}" if copy else ""
        raise InvalidInputError(
            f"the ledger's erasure list is empty{where}",
            hint=f"specify the location of the copy with --list or {LIST_VARIABLE}",
            code="ErasureListEmpty",
        )
    return _run(replace(erasure, subjects=(), erasures=erasures), "reapply")


def reapply_if_restored(home: Path, workspace: Path) -> None:
    """Erase again if the local ledger lacks entries of the list's copy.

    Raises:
        ExternalError: The erasure is incomplete.
        LedgerError: The copy is damaged.
    """
    erasure = Erasure(target=Target(home=home), workspace=workspace)
    with _open_copy(erasure) as copy:
        if copy is None or not (kept := copy.read()):
            return
    with open_erasure_ledger(erasure) as ledger:
        if ledger is None or not (missing := kept - ledger.read_erasures()):
            return
    inform(f"The ledger was restored; erasing {format_count(len(missing), 'subject')} again")
    if problems := reapply(erasure).problems:
        raise ExternalError(
            Text(
                "cannot repeat the erasures after a restore: {}; then run {}",
                "; ".join(problems),
                erasure.target.name_command("erase", "--reapply"),
            ),
            code="ErasureIncomplete",
        )


def allow(erasure: Erasure) -> int:
    """Remove subjects from the list, and return how many were on it. No data comes back.

    Raises:
        LedgerError: The ledger is unavailable. It is safe to try again.
    """
    _require_installation(erasure)
    subjects = erasure.subjects
    with open_erasure_ledger(erasure) as ledger, _open_copy(erasure) as copy:
        assert ledger is not None, "only a dry run has none"
        kept = copy.read() if copy else ErasureList()
        listed = ledger.read_erasures() | kept
        if copy and any(one in kept for one in subjects):
            allowed = {key: ErasureList.of(subjects, key).digests[key] for key in kept.digests}
            copy.write(ErasureList(), ErasureList(allowed))
        for _, part in split_subjects(subjects):
            ledger.allow_subjects(part)
    _allow_features(erasure, listed.entity_keys)
    if count := len({one for one in subjects if one in listed}):
        data = {"action": "undo", "subjects": count}
        record_event(erasure.target, AuditKind.ERASURE, uuid4().hex, data=data)
    return count


def _allow_features(erasure: Erasure, names: frozenset[str]) -> None:
    if erasure.skip_features or not names:
        return
    with open_optional_store(erasure.target, erasure.store) as store:
        if store is not None:
            for name, subject in product(names, erasure.subjects):
                store.allow(name, subject)


def _require_installation(erasure: Erasure) -> None:
    """Refuse to report that nothing was found if the user has probably forgotten -n."""
    home = erasure.target.home
    if not (choose_installation(erasure.target).exists() or erasure.workspace.exists()):
        raise LedgerError(
            f"there is no state directory {home.resolve()} and no workspace",
            hint=Text(
                "{} for a cluster, or specify the state directory with {--home}", USE_CLUSTER
            ),
            code="LedgerNotFound",
        )


def _run(erasure: Erasure, action: str) -> ErasureReceipt:
    erasers, removals = _list_erasers(erasure), dict[str, Removal | None]()
    try:
        for name, eraser in erasers:
            removals[name] = _try(eraser, erasure)
    except KeyboardInterrupt:
        if not erasure.dry_run:
            warn("the erasure was interrupted and is incomplete; run it again to finish")
            rest = {name: Removal(problem="interrupted") for name, _ in erasers}
            _record(erasure, action, _build_receipt(erasure, rest | removals))
        raise
    receipt = _build_receipt(erasure, removals)
    if not erasure.dry_run:
        _record(erasure, action, receipt)
    return receipt


def _build_receipt(erasure: Erasure, removals: Mapping[str, Removal | None]) -> ErasureReceipt:
    stores = tuple(_describe(name, removal) for name, removal in removals.items())
    has_failed = any(one.problem for one in stores)
    found = {place for one in removals.values() if one for place in one.found}
    unknown = () if has_failed else [n for n in range(len(erasure.subjects)) if n not in found]
    return ErasureReceipt(
        id=uuid4().hex,
        time=datetime.now(UTC),
        status=_choose_status(erasure, stores, unknown),
        subjects=len(erasure.erasures),
        unknown=tuple(unknown),
        stores=stores,
        unreached=tuple(_list_unreached(erasure)),
    )


def _try(eraser: Eraser, erasure: Erasure) -> Removal | None:
    try:
        return eraser(erasure)
    except Exception as error:  # noqa: BLE001 - one store must not stop the erasure of the others
        return Removal(problem=describe_error(error, erasure))


def _describe(name: str, removal: Removal | None) -> StoreReceipt:
    if removal is None:
        return StoreReceipt(name=name, is_present=False)
    return StoreReceipt(
        name=name,
        counts={key: count for key, count in removal.counts.items() if count},
        problem=removal.problem,
        gaps=removal.gaps,
        notes=removal.notes,
        lacks_index=removal.lacks_index,
        affected=removal.affected,
    )


def _choose_status(
    erasure: Erasure, stores: Sequence[StoreReceipt], unknown: Sequence[int]
) -> ErasureStatus:
    if erasure.dry_run:
        return ErasureStatus.DRY_RUN
    if any(one.problem for one in stores):
        return ErasureStatus.INCOMPLETE
    if any(one.gaps for one in stores):
        return ErasureStatus.PARTIAL
    is_unknown = unknown and len(unknown) == len(erasure.subjects)
    return ErasureStatus.NOT_FOUND if is_unknown else ErasureStatus.COMPLETE


def _record(erasure: Erasure, action: str, receipt: ErasureReceipt) -> None:
    """Record only counts, because the text of an error could quote a subject."""
    data = {
        "action": action,
        "status": str(receipt.status),
        "subjects": receipt.subjects,
        "removed": {one.name: dict(one.counts) for one in receipt.stores if one.counts},
        "incomplete": [one.name for one in receipt.stores if one.problem],
    }
    if partial := [one.name for one in receipt.stores if one.gaps]:
        data["partial"] = partial
    record_event(erasure.target, AuditKind.ERASURE, receipt.id, data=data)


def _erase_workspace(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.step_outputs import erase_workspace  # noqa: PLC0415 - slow

    return erase_workspace(erasure)


def _erase_kubeflow(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.step_outputs import erase_kubeflow  # noqa: PLC0415 - slow

    return erase_kubeflow(erasure)


def _find_learners(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.learners import find_learners  # noqa: PLC0415 - slow

    return find_learners(erasure)


def _list_erasers(erasure: Erasure) -> list[tuple[str, Eraser]]:
    """Return the stores in the order of the erasure. Some can be searched only by name."""
    search = TextSearch(erasure)
    by_digest: list[tuple[str, Eraser]] = [
        ("spool", erase_spools),
        ("ledger", erase_ledger),
        ("online store", erase_online_store),
        ("erasure list", copy_list),
    ]
    by_name: list[tuple[str, Eraser]] = [
        ("step outputs", _erase_workspace),
        ("kubeflow", _erase_kubeflow),
        ("training data", _find_learners),
        ("audit log", partial(erase_audit_log, search)),
        ("objects", partial(erase_objects, search)),
        ("registry tags", partial(search_registry, search)),
        ("local files", partial(erase_files, search)),
    ]
    return by_digest + by_name if erasure.subjects else by_digest


def _list_unreached(erasure: Erasure) -> Iterator[str]:
    """Yield the places that may still have data of the subjects."""
    yield "backups and other copies of the stores, until you delete them"
    if topics := _list_topics(erasure.target):
        yield f"the Kafka topics {', '.join(topics)}, until their retention ends"
    yield from choose_installation(erasure.target).list_unerasable()
    if not erasure.subjects:
        yield "restored step outputs, reasons and notes, until you erase their subjects by name"
    if not all(map(is_distinctive, erasure.subjects)):
        yield "IDs that could be an ordinary word or number, in text other than reasons and notes"
    yield "reasons in sent notifications, alerts, traces and exported dossiers; delete them there"
    yield "your sources (files, databases and Kafka topics) and the outputs of batch predictions"
    yield "earlier exports of feature views, review rows and labelled predictions"
    yield "predictions whose request had no user, no subject and no value in a subject column"


def _list_topics(target: Target) -> list[str]:
    """Return the topics of all deployments, or none if the user cannot read these."""
    bodies = []
    with suppress(*KNOWN_ERRORS):
        bodies = choose_installation(target).list_deployments()
    specs = (spec for one in bodies for spec in (one.get("spec") or {}, read_serving_spec(one)))
    streams = [spec.get("stream") or {} for spec in specs]
    return sorted({one[role] for one in streams for role in _TOPICS if one.get(role)})


@contextmanager
def _open_copy(
    erasure: Erasure,
    on_gap: Callable[[ClusterError], None] = lambda error: warn(_UNREACHED.format(error)),
) -> Iterator[ListCopy | None]:
    """Yield the configured copy, or else the one beside the state directory or the backups.

    Args:
        erasure: The installation and the configured location.
        on_gap: Receives the reason if a cluster's backups cannot be reached.
    """
    installation = choose_installation(erasure.target)
    location = erasure.list_location or os.environ.get(LIST_VARIABLE)
    if not location and (file := installation.locate_file("ledger.db")):
        folder = find_local_list(file)
        yield ListCopy(FolderRepository(folder.parent), str(folder), folder.name)
        return
    with ExitStack() as resources:
        try:
            location = location or resources.enter_context(installation.locate_backups())
        except ClusterError as error:
            on_gap(error)
        title = f"{(location or '').rstrip('/')}/{FOLDER}"
        yield ListCopy(open_repository(location), title) if location else None


def copy_list(erasure: Erasure) -> Removal:
    """Bring the copy up to date with the ledger's list."""
    errors: list[ClusterError] = []
    with _open_copy(erasure, errors.append) as copy:
        if copy is None:
            return _copy_in_cluster(erasure, errors[0]) if errors else Removal(notes=(_NO_COPY,))
        notes = (f"the copy is in {copy.title}",)
        if erasure.dry_run:
            copy.read()
            return Removal(notes=notes)
        with open_erasure_ledger(erasure) as ledger:
            assert ledger is not None, "only a dry run has none"
            return Removal(counts={"added": copy.extend(ledger.read_erasures())}, notes=notes)


def _copy_in_cluster(erasure: Erasure, error: ClusterError) -> Removal:
    """Have a Job write to backups that are on a volume. Any other error is a gap."""
    reason = _UNREACHED.format(error)
    if error.code == "BackupsOnVolume":
        try:
            if not erasure.dry_run:
                choose_installation(erasure.target).copy_erasures()
            return Removal(notes=("the copy is on the volume of the backups",))
        except ClusterError as failure:
            reason += f", and {failure}"
    return Removal(gaps=(_NOT_COPIED.format(reason),))
