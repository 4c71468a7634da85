"""Removes the environment variables that a call of the Python API sets for its libraries.

They would otherwise change the behaviour of the caller's own MLflow and boto3 clients.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from sluice_base.environment import SharedContext, set_variables
from sluice_components.credentials import IN_FILES
from sluice_components.model_source import MLFLOW_DEFAULTS
from sluice_components.object_store import CHECKSUM_DEFAULTS

DEFAULTS: Final = MLFLOW_DEFAULTS | CHECKSUM_DEFAULTS
"""The values that Sluice sets on first use of a library."""


@contextmanager
def _remove_defaults() -> Iterator[None]:
    unset = [name for name in (*DEFAULTS, *IN_FILES) if name not in os.environ]
    try:
        yield
    finally:
        for name in unset:
            is_from_file = name in IN_FILES and os.environ.get(f"{name}_FILE")
            if is_from_file or os.environ.get(name) == DEFAULTS.get(name):
                set_variables({name: None})


TEMPORARY_DEFAULTS: Final = SharedContext(_remove_defaults)
