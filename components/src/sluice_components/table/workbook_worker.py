"""The script that runs calamine for `workbook.py`, with limited memory and CPU time.

It receives the limits and the workbook, and replies with the sheet names. It then receives a sheet
name and a row limit at a time, and replies with the rows. Messages are pickles on standard input
and output, and a reply is a status and a value. It imports nothing from Sluice, so it starts fast.
"""

import io
import pickle
import resource
import sys
from contextlib import suppress
from typing import Any, Final

import python_calamine as calamine

_LONGEST_GAP: Final = 100
"""The most adjacent empty columns that are kept. A longer gap leads to a stray cell."""
_CELL_BYTES: Final = 16

Reply = tuple[str, Any]


def main() -> None:
    """Reply to requests until the input ends or a request fails."""
    memory, seconds, largest = _receive()
    _limit(resource.RLIMIT_CORE, 0)
    _limit(resource.RLIMIT_AS, memory)
    _limit(resource.RLIMIT_CPU, seconds)
    try:
        book = calamine.load_workbook(io.BytesIO(_receive()))
        _send(("ok", book.sheet_names))
        while True:
            _send(_read_sheet(book, *_receive(), largest=largest))
    except calamine.PasswordError:
        _send(("password", None))
    except MemoryError:
        sys.exit(1)
    except BaseException as error:  # noqa: BLE001 - a panic in Rust is not an `Exception`
        _send(("error", str(error)))


def _receive() -> Any:
    return pickle.load(sys.stdin.buffer)  # noqa: S301 - from the parent process


def _send(reply: Reply) -> None:
    pickle.dump(reply, sys.stdout.buffer)
    sys.stdout.buffer.flush()


def _limit(kind: int, value: int) -> None:
    current = resource.getrlimit(kind)[0]
    if current == resource.RLIM_INFINITY or value < current:
        with suppress(ValueError, OverflowError, OSError):  # macOS may reject a memory limit
            resource.setrlimit(kind, (value, value))


def _read_sheet(
    book: calamine.CalamineWorkbook, name: str, most_rows: int | None, *, largest: int
) -> Reply:
    """Return the non-empty rows with their numbers, or their size if it exceeds `largest`."""
    try:
        sheet = book.get_sheet_by_name(name)
    except calamine.CalamineError as error:
        return "unreadable", str(error)
    top, left = sheet.start or (0, 0)
    lines = enumerate(sheet.to_python(nrows=most_rows), top + 1)
    del sheet
    rows: list[tuple[int, list[Any]]]
    rows = [(number, row) for number, row in lines if row.count("") < len(row)]
    used, size = set[int](), 0
    for _, row in rows:
        row[:] = [(cell.strip() or None) if type(cell) is str else cell for cell in row]
        used.update(place for place, cell in enumerate(row, left) if cell is not None)
        size += sum(len(cell.encode()) for cell in row if type(cell) is str)
    rows = [(number, row) for number, row in rows if row.count(None) < len(row)]
    places = [place - left for place in _close_gaps(used)]
    size = max(size, _CELL_BYTES * len(rows) * len(places))
    if size > largest:
        return "large", size
    for _, row in rows:
        row[:] = [row[place] if place >= 0 else None for place in places]
    return "ok", rows


def _close_gaps(used: set[int]) -> list[int]:
    """Return the columns from the first to the last used one, without long runs of empty ones."""
    places, following = list[int](), 0
    for place in sorted(used):
        places += range(following if place - following <= _LONGEST_GAP else place, place + 1)
        following = place + 1
    return places


if __name__ == "__main__":
    main()
