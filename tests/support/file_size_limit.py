"""Simulate a full disk with a file size limit, which makes the same writes fail."""

import resource
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def limit_file_size(size: int) -> Iterator[None]:
    """Prevent this process from writing beyond the size."""
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    # an import would leave truncated bytecode, which breaks every later import of that module
    before, sys.dont_write_bytecode = sys.dont_write_bytecode, True
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        sys.dont_write_bytecode = before
