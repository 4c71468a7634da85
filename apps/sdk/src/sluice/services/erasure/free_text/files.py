"""Masks subjects in the logs of local mode, and names its other files that have one."""

from pathlib import Path
from typing import Final

from sluice.services.erasure.free_text.search import TextSearch
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation

_SKIPPED: Final = ("ledger.db", "features.db", "spool", "servers")
"""The stores that have their own part of the receipt, and the copies of model packages."""
_CHUNK_BYTES: Final = 1 << 20


def erase_files(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search every file of the state directory that no other store covers."""
    root = choose_installation(erasure.target).locate_file()
    if root is None or not root.is_dir():
        return None
    tops = (one for one in root.iterdir() if not one.name.startswith(_SKIPPED))
    files = sorted(one for top in tops for one in (top, *top.rglob("*")) if one.is_file())
    masked, gaps = 0, []
    for file in (one for one in files if one.resolve() not in search.files):
        is_log = file.suffix == ".log" and file.is_relative_to(root / "logs")
        try:
            is_masked, is_left = _search_file(search, file, is_log=is_log)
        except FileNotFoundError:  # a temporary file of a running process
            continue
        except OSError as error:
            gaps.append(search.describe_failure(str(file), error))
            continue
        masked += is_masked
        if is_left:
            gaps.append(f"{file} may name a subject; edit or delete it while Sluice is stopped")
    return search.report({"masked_logs": masked}, gaps)


def _search_file(search: TextSearch, file: Path, *, is_log: bool) -> tuple[bool, bool]:
    """Return whether anything is masked, and whether a subject may be left.

    A log is overwritten in place and keeps its size, because a process may be appending to it.
    """
    is_masked = is_left = False
    with file.open("r+b" if is_log and not search.erasure.dry_run else "rb") as stream:
        while chunk := b"".join(stream.readlines(_CHUNK_BYTES)):
            if not search.test(text := chunk.decode(errors="surrogateescape")):
                continue
            left = search.distinctive.mask(text, keep_bytes=True) if is_log else text
            is_masked, is_left = is_masked or left != text, is_left or search.test(left)
            if left != text and stream.writable():
                stream.seek(stream.tell() - len(chunk))
                stream.write(left.encode(errors="surrogateescape"))
    return is_masked, is_left
