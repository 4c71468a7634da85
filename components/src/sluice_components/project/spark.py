"""The settings of the Spark engine."""

import re
from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BeforeValidator, Field
from sluice_base.errors import InvalidValueError

from sluice_components.credentials import find_variables, shows_secret
from sluice_components.project.field_types import Duration, Section

_ADDRESS: Final = re.compile(
    r"sc://(?:[\w.-]+|\[[\da-fA-F:]+\])(?::(?P<port>\d{1,5}))?(?:/(?:;[\w.-]+=[^;=\s#?]*)*)?"
)
"""Source: Spark's `sql/connect/docs/client-connection-string.md`."""
_LAST_PORT: Final = 65535
_START_TIMEOUT: Final = timedelta(minutes=5)


def _require_address(address: str) -> str:
    if shows_secret(address):
        raise InvalidValueError(
            "the address contains credentials; put the token in an environment variable, and "
            "replace it in the address with a reference such as $SPARK_TOKEN",
            code="InlineCredentials",
        )
    found = _ADDRESS.fullmatch(address)
    if found is None or int(found["port"] or 0) > _LAST_PORT:
        raise InvalidValueError(
            "must be the address of a Spark Connect server, such as sc://spark:15002 or "
            "sc://spark:443/;use_ssl=true",
            code="InvalidSparkAddress",
        )
    if ";session_id=" in address:
        raise InvalidValueError(
            "every step opens and closes its own Spark session; remove session_id from the address",
            code="InvalidSparkAddress",
        )
    return address


def _require_folder(path: str) -> str:
    if not path.startswith("/"):
        raise InvalidValueError(
            "must be the absolute path of a folder that Sluice and Spark both mount, such as "
            "/mnt/staging",
            code="InvalidSparkStaging",
        )
    return path


class SparkSettings(Section):
    """A Spark Connect server, and the folder that Sluice shares with Spark."""

    address: Annotated[str, AfterValidator(_require_address)]
    """The server, such as `sc://spark:15002`. Write a token as a variable:
    `sc://spark:443/;use_ssl=true;token=$SPARK_TOKEN`."""
    staging: Annotated[str, AfterValidator(_require_folder)] | None = Field(
        default=None, exclude_if=lambda staging: staging is None
    )
    """A folder for intermediate data. Sluice, the server and all workers must have it at this path.
    The default is `SLUICE_SPARK_STAGING`, and then the folder for temporary files."""
    start_timeout: Duration = Field(
        default=_START_TIMEOUT, gt=timedelta(0), exclude_if=lambda wait: wait == _START_TIMEOUT
    )
    """How long a step waits for Spark to run its first task."""

    @property
    def title(self) -> str:
        """The address without its parameters, for messages."""
        return self.address.partition("/;")[0]

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that the address references."""
        return find_variables(self.address)


def _expand_address(value: Any) -> Any:
    return {"address": value} if isinstance(value, str) else value


Spark = Annotated[
    SparkSettings, BeforeValidator(_expand_address, json_schema_input_type=SparkSettings | str)
]
"""The settings, or only the address."""
