"""Keep temporary files in memory, so that tests do not wait while databases sync to the disk.

This applies to the shared PostgreSQL server, and to the `tmp_path` of `--tier fast`.
"""

import os
import shutil
from pathlib import Path

import pytest

_SHARED_MEMORY = Path("/dev/shm")
_NEEDED_BYTES = 6 * 2**30
_TEMPORARY_ROOT = "PYTEST_DEBUG_TEMPROOT"


def find_memory_folder() -> Path | None:
    """Return a folder in memory, or None if the machine has none with enough room."""
    if not os.access(_SHARED_MEMORY, os.W_OK):
        return None
    found = os.statvfs(_SHARED_MEMORY)
    has_room = found.f_bavail * found.f_frsize >= _NEEDED_BYTES
    return _SHARED_MEMORY if has_room and not found.f_flag & os.ST_NOEXEC else None


def pytest_configure(config: pytest.Config) -> None:
    if config.option.tier == "fast" and (folder := find_memory_folder()):
        os.environ.setdefault(_TEMPORARY_ROOT, str(folder))


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """Free the memory, unless the files can explain a failure."""
    base = session.config._tmp_path_factory._basetemp
    is_ours = not hasattr(session.config, "workerinput") and not session.config.option.basetemp
    if is_ours and base and base.is_relative_to(_SHARED_MEMORY) and exitstatus == 0:
        shutil.rmtree(base, ignore_errors=True)
