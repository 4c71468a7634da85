"""Owner-only folders for sensitive data: users' requests, predictions and labels."""

import logging
import os
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path

OWNER_ONLY = 0o700
_OTHERS = 0o077
_log = logging.getLogger(__name__)


def make_private(folder: Path, known: Sequence[str]) -> None:
    """Create an owner-only folder, or restrict an existing one that others can access.

    A folder that contains unrelated files or belongs to another account is left unchanged with a
    warning, because it may be a home directory or `/tmp`.

    Args:
        folder: The data folder.
        known: Glob patterns for all files that Sluice writes there.

    Raises:
        OSError: The folder cannot be created.
    """
    folder.mkdir(mode=OWNER_ONLY, parents=True, exist_ok=True)
    found = folder.stat()
    if not found.st_mode & _OTHERS:
        return
    names = (path.name for path in folder.iterdir())
    is_ours = all(name.startswith(".") or any(fnmatch(name, k) for k in known) for name in names)
    if found.st_uid == os.geteuid() and is_ours:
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
