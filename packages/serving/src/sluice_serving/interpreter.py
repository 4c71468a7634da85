"""Tunes Python for a process that serves requests."""

import ctypes
import gc
import sys

SWITCH_SECONDS = 0.0002
"""The thread switch interval (5 ms by default). The event loop waits for it often per request."""
YOUNG_OBJECTS = 50_000
"""The garbage collection threshold. Requests allocate many objects, but leave few cycles."""


_MALLOC_OPTIONS = {-1: 32 << 20, -3: 16 << 20}
"""glibc's `M_TRIM_THRESHOLD` and `M_MMAP_THRESHOLD`, so that large requests reuse freed pages."""


def tune_interpreter() -> None:
    """Apply the settings. Call this after the imports."""
    sys.setswitchinterval(SWITCH_SECONDS)
    if set_option := getattr(ctypes.CDLL(None), "mallopt", None):
        for option, value in _MALLOC_OPTIONS.items():
            set_option(option, value)
    gc.set_threshold(YOUNG_OBJECTS)
    gc.freeze()  # exclude imported objects from garbage collection


def release_memory() -> None:
    """Return free memory to the system. The traceback of an error can keep a request in a cycle."""
    gc.collect()
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)
