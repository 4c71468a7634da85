"""Speeds up the import of large libraries."""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def pause_garbage_collection() -> Iterator[None]:
    """Import without garbage collection, and exclude the new modules from later collections.

    Collections take a sixth of the import time and find almost nothing. All existing objects are
    excluded too, so use this only at the start of a program.
    """
    modules, was_enabled = len(sys.modules), gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > modules:
            gc.freeze()
        if was_enabled:
            gc.enable()
