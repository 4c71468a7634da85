"""The confirmation and the receipt of `sluice erase`."""

import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import typer
from sluice.errors import InvalidInputError, SluiceError
from sluice.services.erasure import procedure
from sluice.services.erasure.receipt import Erasure, ErasureReceipt, ErasureStatus
from sluice.services.erasure.subject_file import parse_subject_file
from sluice.services.messages.text import format_count
from sluice_base.text import join_names

from sluice_cli.options import Output
from sluice_cli.output import print_json, print_progress, print_result, print_text

_MAX_SHOWN = 10
_HEADLINES = {
    ErasureStatus.COMPLETE: "Erased {}",
    ErasureStatus.INCOMPLETE: "The erasure of {} is incomplete",
    ErasureStatus.PARTIAL: "The erasure of {} is partial, because some places were left out",
    ErasureStatus.NOT_FOUND: "Found no data of {}; future records will be discarded",
    ErasureStatus.DRY_RUN: "Dry run for {}; nothing was erased",
}


def read_subjects(arguments: Sequence[str], file: Path | None, encoding: str | None) -> list[str]:
    """Return the arguments, and then the lines of the file that are not blank."""
    if "-" in arguments:
        raise typer.BadParameter("to read subjects from standard input, use --file -")
    listed = []
    if file is not None:
        content = sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes()
        listed = parse_subject_file(content, file, encoding)
    return procedure.parse_subjects([*arguments, *listed])


def run(erasure: Erasure, output: Output, *, is_confirmed: bool) -> None:
    """Erase the subjects, or everyone on the list if there are none, and print the receipt."""
    if erasure.subjects and not (is_confirmed or erasure.dry_run):
        _confirm(erasure)
    receipt = procedure.erase(erasure) if erasure.subjects else procedure.reapply(erasure)
    if output is Output.JSON:
        print_json(receipt.to_dict())
    else:
        _print_receipt(receipt, erasure.subjects, print_text)
    if names := ", ".join(one.name for one in receipt.stores if one.problem):
        raise SluiceError(
            f"incomplete: {names}",
            hint="fix the cause in the receipt, then run the command again",
            code="ErasureIncomplete",
        )


def undo(erasure: Erasure, output: Output) -> None:
    """Remove the subjects from the erasure list."""
    count = procedure.allow(erasure)
    given = format_count(len(set(erasure.subjects)), "subject")
    print_result(
        {"allowed": count},
        [f"Removed {count} of {given} from the erasure list; erased data stays erased"],
        output,
    )


def _confirm(erasure: Erasure) -> None:
    if not sys.stdin.isatty():
        raise InvalidInputError(
            "an erasure cannot be reversed, and there is no terminal to confirm it",
            hint="check it with --dry-run, then pass --yes",
            code="ConfirmationRequired",
        )
    planned = procedure.erase(replace(erasure, dry_run=True))
    _print_receipt(planned, erasure.subjects, print_progress)
    question = f"Erase {format_count(planned.subjects, 'subject')} permanently?"
    if not typer.confirm(question, err=True):
        raise typer.Exit(1)


def _print_receipt(
    receipt: ErasureReceipt, subjects: Sequence[str], write: Callable[[str], None]
) -> None:
    count = format_count(receipt.subjects, "subject")
    unknown = list(dict.fromkeys(subjects[place] for place in receipt.unknown))
    if unknown and receipt.status is ErasureStatus.COMPLETE:
        count = f"{receipt.subjects - len(unknown):,} of {count}; found no data of the rest"
    write(_HEADLINES[receipt.status].format(count))
    width = max(len(one.name) for one in receipt.stores)
    for store in receipt.stores:
        write(f"  {store.name:{width}}  {store.summary}")
        learned = (f"learned from them: {one}" for one in store.affected)
        for line in filter(None, (store.problem, *store.gaps, *store.notes, *learned)):
            write(f"  {'':{width}}  {line}")
    if unknown:
        is_searched = all(one.is_searched for one in receipt.stores)
        title = "Unknown, check the spelling" if is_searched else "Not found in the searched places"
        print_progress(f"{title}: {join_names(unknown, _MAX_SHOWN)}")
    write("Not reached:")
    for place in receipt.unreached:
        write(f"  {place}")
    if receipt.status is not ErasureStatus.DRY_RUN:
        write(f"Receipt {receipt.id}, {receipt.time:%Y-%m-%d %H:%M:%S} UTC")
