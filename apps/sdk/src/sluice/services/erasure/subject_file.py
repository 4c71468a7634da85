"""Reads a file of subjects, which a spreadsheet may have saved."""

import csv
import re
from pathlib import Path
from typing import Final

from sluice.errors import InvalidInputError

_WORKBOOKS: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
_ROUNDED: Final = re.compile(r"\d[.,]\d+E\+\d\d")
_SEPARATORS: Final = ",;\t"


def parse_subject_file(content: bytes, file: Path, encoding: str | None) -> list[str]:
    """Return the subject of each line that is not blank. A CSV file must have one column.

    Raises:
        InvalidInputError: The file is not such a list. The message quotes no subject.
    """
    subjects, name = [], "standard input" if str(file) == "-" else file
    for number, line in enumerate(_decode(content, f"{name}", encoding or "utf-8").splitlines(), 1):
        cells = _split(line) if file.suffix.lower() in {".csv", ".tsv"} else [line]
        filled = [one.strip() for one in cells if one.strip()]
        if len(filled) > 1 or "\t" in "".join(filled):
            raise _reject(f"line {number} of {name} has several columns; keep only the subjects")
        if any(map(_ROUNDED.fullmatch, filled)):
            raise _reject(
                f"line {number} of {name} is a number that a spreadsheet has rounded; import the"
                " column as text, and save it again"
            )
        subjects += [_unquote(one) for one in filled]
    return subjects


def _decode(content: bytes, name: str, encoding: str) -> str:
    if content.startswith(_WORKBOOKS):
        raise _reject(f"{name} is a workbook; save the column of subjects as CSV UTF-8")
    try:
        return content.decode(encoding).removeprefix("\ufeff")
    except (UnicodeError, LookupError):
        raise _reject(
            f"{name} is not {encoding} text; save it as UTF-8, or specify its encoding, for example"
            " with --encoding utf-16 or --encoding cp1252"
        ) from None


def _split(line: str) -> list[str]:
    bare = re.sub(r'"[^"]*"', "", line)
    separator = next((one for one in _SEPARATORS if one in bare), ",")
    return next(csv.reader([line], delimiter=separator), [])


def _unquote(text: str) -> str:
    """Remove the quotes that spreadsheets also write to text files and to the clipboard."""
    return text[1:-1].replace('""', '"') if re.fullmatch(r'"(?:[^"]|"")+"', text) else text


def _reject(message: str) -> InvalidInputError:
    return InvalidInputError(message, code="InvalidSubject")
