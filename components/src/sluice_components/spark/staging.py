"""The folder in which a session keeps the data that it shares with Spark's workers."""

import os
import shutil
import time
from contextlib import suppress
from pathlib import Path
from tempfile import gettempdir, mkdtemp
from typing import Final

from sluice_components.project.spark import SparkSettings
from sluice_components.spark.errors import SparkError

STAGING: Final = "SLUICE_SPARK_STAGING"
"""The environment variable for the staging folder, used if the project specifies none."""
ADVICE: Final = (
    f"set `engine.spark.staging` or {STAGING} to a folder that Sluice, the Connect server and all "
    "workers mount at the same path, and run them as the same user"
)
_PREFIX: Final = "sluice-spark-"
_ABANDONED_SECONDS: Final = 7 * 24 * 3600


def create_staging(settings: SparkSettings) -> Path:
    """Create a private folder for one session, and delete those that killed clients have left.

    Raises:
        SparkError: The staging folder is missing or read-only.
    """
    root = Path(settings.staging or os.environ.get(STAGING) or gettempdir()).absolute()
    try:
        folder = Path(mkdtemp(prefix=_PREFIX, dir=root))
    except OSError as error:
        raise SparkError(
            f"{root}: cannot write to the staging folder ({error.strerror})",
            hint=ADVICE,
            code="SparkStagingUnusable",
        ) from error
    for other in root.glob(f"{_PREFIX}*"):
        with suppress(OSError):  # it belongs to another user, or its session has just ended
            if time.time() - other.stat().st_mtime > _ABANDONED_SECONDS:
                shutil.rmtree(other)
    return folder
