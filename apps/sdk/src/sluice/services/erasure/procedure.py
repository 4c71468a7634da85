"""Erases subjects, applies the erasure list again, and removes subjects from it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import Final
from uuid import uuid4

from sluice_base.text import USE_CLUSTER, Text
from sluice_kube.errors import ExternalError
from sluice_ledger.audit import AuditKind
from sluice_ledger.erasure import ErasureList
from sluice_ledger.erasure_files import LIST_VARIABLE
from sluice_ledger.errors import LedgerError

from sluice.errors import InvalidInputError
from sluice.services.audit_log.events import record_event
from sluice.services.erasure.ledger import open_erasure_ledger, split_subjects
from sluice.services.erasure.list_copy import open_copy
from sluice.services.erasure.receipt import (
    Erasure,
    ErasureReceipt,
    ErasureStatus,
    Removal,
    StoreReceipt,
)
from sluice.services.erasure.redaction import describe_error
from sluice.services.erasure.stores import Eraser, list_erasers, list_unreached
from sluice.services.features.store_access import open_optional_store
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.notices import inform, warn
from sluice.services.messages.text import format_count

MAX_LENGTH: Final = 1024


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
    with open_copy(erasure) as copy:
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
    with open_copy(erasure) as copy:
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
    with open_erasure_ledger(erasure) as ledger, open_copy(erasure) as copy:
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
    erasers, removals = list_erasers(erasure), dict[str, Removal | None]()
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
        unreached=tuple(list_unreached(erasure)),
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
