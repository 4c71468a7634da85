"""Forces the code paths that Sluice takes on macOS."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from sluice_core.local import cpu_usage, process

LINUX_ONLY = {
    os: ("pidfd_open", "eventfd", "eventfd_write", "posix_fallocate", "fdatasync"),
    signal: ("pidfd_send_signal",),
}
NO_PROC = Path("/no/proc")


def remove_linux_calls(patch: pytest.MonkeyPatch) -> None:
    """Hide the system calls and files that macOS lacks from this process."""
    for module, names in LINUX_ONLY.items():
        for name in names:
            patch.delattr(module, name, raising=False)
    patch.setattr(process, "HAS_DEATH_SIGNAL", False)
    patch.setattr(cpu_usage, "PROC", NO_PROC)


@contextmanager
def remove_linux_calls_from(site_packages: Path) -> Iterator[None]:
    """Hide the same calls and files from every process that starts in a Python environment."""
    statements = [
        "import os, pathlib, signal",
        *(
            f"vars({module.__name__}).pop({name!r}, None)"
            for module, names in LINUX_ONLY.items()
            for name in names
        ),
        "from sluice_core.local import cpu_usage, process",
        "process.HAS_DEATH_SIGNAL = False",
        f"cpu_usage.PROC = pathlib.Path({str(NO_PROC)!r})",
    ]
    hook = site_packages / "without_linux_calls.pth"
    hook.write_text("; ".join(statements))
    try:
        yield
    finally:
        hook.unlink()


@pytest.fixture(params=["linux", "portable"])
def each_system(request, monkeypatch) -> None:
    """Run a test with and without the calls that only Linux has."""
    if request.param == "portable":
        remove_linux_calls(monkeypatch)
