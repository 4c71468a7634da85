"""Connects to a Spark Connect server, and converts the client's errors to Sluice's."""

import re
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from sluice_base.masking import hide_passwords
from sluice_base.text import TRY_AGAIN, Text

from sluice_components.credentials import fill_variables
from sluice_components.project.spark import SparkSettings
from sluice_components.spark.errors import SparkError, SparkUnavailableError

if TYPE_CHECKING:
    from pyspark.sql.connect.session import SparkSession as RemoteSession

SETTINGS: Final[dict[str, str | int | bool]] = {
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.timestampType": "TIMESTAMP_NTZ",
    "spark.sql.parquet.inferTimestampNTZ.enabled": "true",
    "spark.sql.ansi.enabled": "true",
    "spark.sql.caseSensitive": "true",
    # Spark would replace `${env:NAME}` in a user's column name or filter value.
    "spark.sql.variable.substitute": "false",
    "spark.sql.parser.escapedStringLiterals": "false",
    "spark.sql.parser.quotedRegexColumnNames": "false",
    "spark.sql.files.ignoreMissingFiles": "false",
    "spark.sql.files.ignoreCorruptFiles": "false",
    "spark.sql.execution.arrow.useLargeVarTypes": "false",
}
"""The session settings that affect results. They override the server's defaults."""
_RETRIES: Final = 4
"""The client waits 4 s in total between these attempts. By default, it retries for 10 minutes."""
_PYTHON_FAILURE: Final = re.compile(
    r"(PYTHON_VERSION_MISMATCH|PACKAGE_NOT_INSTALLED|UNSUPPORTED_PACKAGE_VERSION|"
    r"Cannot run program|ModuleNotFoundError).*"
)
_NEEDLESS_WARNINGS: Final = (
    r"PySpark does not yet fully support pandas|\[RETRIES_EXCEEDED\]|ReleaseExecute failed"
    r"|The SQL config 'spark.sql.parser.escapedStringLiterals'"
)
"""Sluice exchanges only Arrow data with Spark, and reports an unavailable server itself."""
_FULL_DISK: Final = "No space left on device"
_LONGEST_CAUSE: Final = 500


def connect(settings: SparkSettings) -> "RemoteSession":
    """Return a new session. The first request opens the connection.

    Raises:
        SparkError: The `spark` extra is not installed.
        SecretError: A variable in the address is not set.
    """
    if find_spec("pyspark") is None:
        raise SparkError(
            "the Spark engine requires the package pyspark-client",
            hint="install Sluice with the extra `spark`, as in `pip install 'sluice[spark] @"
            " git+URL'`",
            code="MissingExtra",
        )
    warnings.filterwarnings("ignore", _NEEDLESS_WARNINGS)
    _import_client()
    from pyspark.logger import PySparkLogger  # noqa: PLC0415 - optional
    from pyspark.sql.connect.client.retries import DefaultPolicy  # noqa: PLC0415 - optional
    from pyspark.sql.connect.session import SparkSession  # noqa: PLC0415 - optional

    for name in ("SQLQueryContextLogger", "DataFrameQueryContextLogger"):
        # these would print each error with its Java stack trace
        PySparkLogger.getLogger(name).disabled = True
    remote = SparkSession(fill_variables(settings.address, in_address=True))
    remote.client.set_retry_policies([DefaultPolicy(max_retries=_RETRIES)])
    return remote


@contextmanager
def convert_errors(settings: SparkSettings) -> Iterator[None]:
    """Convert the errors of the Spark client.

    Raises:
        SparkError: Spark has failed.
    """
    from grpc import RpcError  # type: ignore[import-untyped]  # noqa: PLC0415 - optional
    from pyspark.errors import PySparkException  # noqa: PLC0415 - optional

    try:
        yield
    except (PySparkException, RpcError) as error:
        # the cause has a long Java stack trace, and may quote the address
        raise _explain(settings.title, hide_passwords(str(error))) from None


def _explain(server: str, message: str) -> SparkError:
    details = re.search(r'details = "(.*)"', message)
    cause = (details[1] if details else _find_cause(message))[:_LONGEST_CAUSE]
    if re.search(r"UNAUTHENTICATED|PERMISSION_DENIED", message):
        return SparkError(
            f"{server}: the server rejected the credentials ({cause})",
            hint="check the parameter `token` of the address, and the variable that it references",
            code="SparkAccessDenied",
        )
    if re.search(r"StatusCode\.(UNAVAILABLE|CANCELLED)|RETRIES_EXCEEDED|INVALID_HANDLE", message):
        return SparkUnavailableError(
            f"{server}: the Spark Connect server is unavailable or has restarted ({cause})",
            hint=Text("check the address and that the server is running, then {}", TRY_AGAIN),
        )
    if found := _PYTHON_FAILURE.search(message):
        return SparkError(
            f"{server}: the workers cannot start Sluice's Python ({found[0][:_LONGEST_CAUSE]})",
            hint="set PYSPARK_PYTHON of the Connect server to the Python of a Sluice installation"
            " that every worker has",
            code="SparkWorkerEnvironment",
        )
    if "Failed to find data source: kafka" in message:
        return SparkError(
            f"{server}: Spark has no Kafka connector",
            hint="start the Connect server with `--packages"
            " org.apache.spark:spark-sql-kafka-0-10_2.13:VERSION`, where VERSION is Spark's",
            code="SparkKafkaMissing",
        )
    if _FULL_DISK in message:
        return SparkError(
            f"{server}: the disk of a worker is full",
            hint="give `spark.local.dir` more space, or add workers",
            code="SparkDiskFull",
        )
    return SparkError(
        f"{server}: the Spark job failed: {cause}",
        hint="see the log of the Connect server",
        code="SparkJobFailed",
    )


def _find_cause(message: str) -> str:
    return next((line.strip() for line in message.splitlines() if line.strip()), "no message")


def _import_client() -> None:
    """Under `python -c`, the client assumes that it runs its doctests, and ends the process."""
    if hasattr(sys, "ps1") or "pyspark.sql.connect" in sys.modules:
        return
    sys.ps1 = ""  # the sign of an interactive interpreter
    try:
        import_module("pyspark.sql.connect")
    finally:
        del sys.ps1
