"""Lets a long step report its progress, which `sluice train` shows next to the step's name."""

from typing import Final

PROGRESS_MARK: Final = "sluice-progress: "
"""The prefix of a progress line. Standard output is the one channel that a Pod has, too."""


def report_progress(text: str) -> None:
    """Replace the running step's progress note, for example with `3 of 40 parts`."""
    print(f"{PROGRESS_MARK}{' '.join(text.split())}", flush=True)  # noqa: T201 - to the runner
