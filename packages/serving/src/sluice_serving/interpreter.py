"""Tunes Python for a process that serves requests."""

import gc
import sys

SWITCH_SECONDS = 0.0002
"""The thread switch interval (5 ms by default). The event loop waits for it often per request."""
YOUNG_OBJECTS = 50_000
"""The garbage collection threshold. Requests allocate many objects, but leave few cycles."""


def tune_interpreter() -> None:
    """Apply the settings. Call this after the imports."""
    sys.setswitchinterval(SWITCH_SECONDS)
    gc.set_threshold(YOUNG_OBJECTS)
    gc.freeze()  # exclude imported objects from garbage collection
