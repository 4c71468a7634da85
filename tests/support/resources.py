"""Servers that all tests of a process share."""

import atexit
from contextlib import ExitStack

PROCESS_RESOURCES = ExitStack()
"""Closed at the end of the pytest session, or when a script that uses these helpers exits."""

atexit.register(PROCESS_RESOURCES.close)
