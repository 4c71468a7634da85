"""Owner-only folders for sensitive data: users' requests, predictions and labels."""

import logging
import os
from collections.abc import Sequence
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path

OWNER_ONLY = 0o700
_OTHERS = 0o077
_log = logging.getLogger(__name__)


def make_private(folder: Path, known: Sequence[str]) -> None:
    """Create an owner-only folder, or restrict an existing one that others can access.

    A folder that contains unrelated files or belongs to another account is left unchanged with a
    warning, because it may be a home directory or `/tmp`. Otherwise it also gets a `.gitignore`,
    so that `git add` does not commit its data and keys.

    Args:
        folder: The data folder.
        known: Glob patterns for all files that Sluice writes there.

    Raises:
        OSError: The folder cannot be created.
    """
    folder.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    found = folder.stat()
    is_own = found.st_uid == os.geteuid()
    names = [path.name for path in folder.iterdir()] if is_own else []
    unknown = [name for name in names if not any(fnmatch(name, pattern) for pattern in known)]
    if is_own and not unknown:
        with suppress(OSError):  # a read-only copy
            (folder / ".gitignore").write_text("*\n", encoding="ascii")
    if not found.st_mode & _OTHERS:
        return
    if is_own and all(name.startswith(".") for name in unknown):
        folder.chmod(OWNER_ONLY)
        _log.warning(
            "%s: other users could read this directory; access is now restricted to you", folder
        )
    else:
        _log.warning(
            "%s: other users can read the data in this directory; use a dedicated directory, or "
            "restrict this one with `chmod 700`",
            folder,
        )
