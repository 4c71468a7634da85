"""Erases subjects from the ledger, and from the spools that wait for a local one."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from sluice_ledger.batch import split_subject
from sluice_ledger.erasure import MAX_SUBJECTS, ErasureList, ErasureReport
from sluice_ledger.interface import Ledger
from sluice_ledger.shipper import Shipper
from sluice_ledger.spool import DAMAGED, Spool
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from sluice_package.atomic_write import write_atomically

from sluice.services.erasure.paddings import Paddings
from sluice.services.erasure.receipt import Erasure, Removal, hide_subjects
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.messages.text import format_count

_DRAIN_SECONDS = 10.0
_TEXT = re.compile(rb'"(?:[^"\\]|\\.)*"')
_SUBJECTS = re.compile(rb'subjects?":(%b|\[[^]]*)' % _TEXT.pattern)


@contextmanager
def open_erasure_ledger(erasure: Erasure) -> Iterator[Ledger | None]:
    """Open the ledger. A local one is created, because it holds the list, except in a dry run."""
    file = choose_installation(erasure.target).locate_file("ledger.db")
    if file is None:
        with open_named_ledger(erasure.target, None, "erase") as ledger:
            yield ledger
    elif erasure.dry_run and not file.exists():
        yield None
    else:
        Home(root=erasure.target.home).create()
        with SqliteLedger(file) as local:
            yield local


def split_subjects(subjects: Sequence[str]) -> Iterator[tuple[int, Sequence[str]]]:
    """Yield the parts that fit into one transaction, each with its first position."""
    for start in range(0, len(subjects), MAX_SUBJECTS):
        yield start, subjects[start : start + MAX_SUBJECTS]


def erase_spools(erasure: Erasure) -> Removal | None:
    """Send the waiting predictions to the ledger, and delete the subjects from quarantined files.

    Only the ledger can find the labels and review rows that belong to a waiting prediction.
    """
    folder = choose_installation(erasure.target).locate_file("spool")
    if folder is None or not folder.is_dir():
        return None
    spool, problem = Spool(folder), ""
    notes: tuple[str, ...] = ()
    if waiting := len(spool.segments()):
        notes = (f"{format_count(waiting, 'waiting file')} must reach the ledger first",)
    if waiting and not erasure.dry_run:
        shipper = Shipper(spool, partial(SqliteLedger, erasure.target.home / "ledger.db"))
        problem = "" if shipper.drain(_DRAIN_SECONDS) else shipper.state.last_error
        problem = hide_subjects(problem, erasure)
        notes = () if problem else (f"{format_count(waiting, 'file')} sent to the ledger first",)
    lines = sum(_erase_lines(one, erasure) for one in folder.glob(f"*{DAMAGED}"))
    return Removal(counts={"quarantined_lines": lines}, notes=notes, problem=problem)


def erase_ledger(erasure: Erasure) -> Removal | None:
    """Put the subjects on the ledger's list, and delete their records."""
    with open_erasure_ledger(erasure) as ledger:
        if ledger is None:
            return None
        reports = {
            start: ledger.erase_subjects(part, dry_run=erasure.dry_run)
            for start, part in split_subjects(erasure.subjects)
        } or {0: ledger.apply_erasures(erasure.erasures)}
        if isinstance(ledger, SqliteLedger) and not erasure.dry_run:
            ledger.purge()
        paddings = Paddings(erasure.subjects)
        gaps = paddings.describe(
            part[place]
            for _, part in split_subjects(paddings.codes)
            for place in ledger.erase_subjects(part, dry_run=True).found
        )
    return replace(_combine(reports), gaps=gaps)


def _combine(reports: dict[int, ErasureReport]) -> Removal:
    notes = []
    if listed := sum(len(one.listed) for one in reports.values()):
        notes.append(f"the erasure list already had {format_count(listed, 'subject')}")
    if unlinked := sum(one.unlinked for one in reports.values()):
        notes.append(
            f"{format_count(unlinked, 'subject')} also had predictions from an earlier version of"
            " Sluice, which did not store whose they were; these remain, without a link to anyone"
        )
    lost = ", ".join(sorted({key for one in reports.values() for key in one.lost_keys}))
    return Removal(
        counts=sum((Counter(one.counts) for one in reports.values()), Counter()),
        found={start + n for start, one in reports.items() for n in (*one.found, *one.listed)},
        notes=tuple(notes),
        problem=[*reports.values()][-1].problem
        or (
            lost
            and f"cannot find the records that were stored with the subject key {lost}; add its"
            " secret to SLUICE_LEDGER_SUBJECT_KEYS of the ledger service"
        ),
    )


def _erase_lines(file: Path, erasure: Erasure) -> int:
    """Delete the lines that name a subject. Each is one prediction, or one block of a request."""
    lines = file.read_bytes().splitlines(keepends=True)
    kept = [one for one in lines if not _names_subject(one, erasure.erasures)]
    if len(kept) < len(lines) and not erasure.dry_run:
        write_atomically(file, b"".join(kept))
    return len(lines) - len(kept)


def _names_subject(line: bytes, erasures: ErasureList) -> bool:
    """Search the text of a line, because it may not be valid JSON."""
    quoted = (one for names in _SUBJECTS.findall(line) for one in _TEXT.findall(names))
    return any(subject in erasures for one in quoted for subject in split_subject(_decode(one)))


def _decode(quoted: bytes) -> str:
    try:
        return str(json.loads(quoted))
    except ValueError:
        return ""
