"""The `source` section: where a table is, and which kind of source reads it."""

import re
from typing import Any, Final

from pydantic import Field, field_validator

from sluice_components.credentials import find_variables, shows_secret, strip_login
from sluice_components.errors import InvalidValueError
from sluice_components.project.field_types import ByteCount, Section
from sluice_components.table.format import TableFormat

_SECRET_HEADER: Final = re.compile(r"auth|key|token|secret|cookie|password", re.IGNORECASE)


class Pages(Section):
    """Pagination settings for an API.

    By default, Sluice follows a `Link` header or a URL in a field such as `next`.
    """

    next: str | None = Field(default=None, min_length=1)
    """Response field or header with the next URL, or the cursor for `parameter`: `meta.next`."""
    parameter: str | None = Field(default=None, min_length=1)
    """Query parameter for the cursor or, without `next`, for the page number.

    The first page number is taken from `path`, for example `?page=1`.
    """
    step: int = Field(default=1, ge=1)
    """Increment of the page number: 1 for numbered pages, or the page size for an offset."""
    ignore: tuple[str, ...] | None = None
    """Response fields or headers that look like a total or a cursor, but are not: `[total]`."""


class _Located(Section):
    path: str = Field(min_length=1)
    """Location of the data: a file relative to the project file, or `s3://bucket/key`.

    A directory or a pattern such as `days/*.csv` is read as one table. You can also use a file or
    an API at `https://…`, or a database: `postgresql://reader:$SHOP_PASSWORD@host/shop`.
    `$SHOP_PASSWORD` is read from that environment variable, or from the file named by
    `SHOP_PASSWORD_FILE`. `sample://breast-cancer` and `sample://diabetes` are built-in tables.
    """
    query: str | None = Field(default=None, min_length=1)
    """Table name or SELECT statement to read from a database or an SQLite file."""
    http_headers: dict[str, str] | None = None
    """Headers sent only to the source's HTTPS server: `{Authorization: Bearer $SHOP_TOKEN}`."""
    rows: str | None = Field(default=None, min_length=1)
    """Path to the rows in an API response, such as `data.items`. Defaults to the only list."""
    pages: Pages | None = None
    """Pagination settings for an API."""


class Source(TableFormat, _Located):
    """A table in files, a database or an API. Omitted settings are detected from the data."""

    max_unpacked: ByteCount | None = None
    """Maximum size of a decompressed source, or of the rows from a database or an API.

    For example, `4GiB`. Defaults to 1 GiB or 100 times the file size, whichever is larger.
    """

    @field_validator("path")
    @classmethod
    def _has_no_login(cls, value: str) -> str:
        if not shows_secret(value):
            return value.removeprefix("sqlite:///")  # an SQLite database is an ordinary file
        if value.startswith("s3://"):
            remedy = "use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        else:
            remedy = (
                "put the password or key in an environment variable and reference it: "
                "postgresql://reader:$SHOP_PASSWORD@host/shop (use single quotes on a command "
                "line)"
            )
            if "://" not in value:
                remedy += "; if this is a file or folder, start its path with ./"
        raise InvalidValueError(
            "contains credentials, which would be visible in the pipeline and the model card; "
            + remedy,
            code="InlineCredentials",
        )

    @field_validator("http_headers")
    @classmethod
    def _has_no_key(cls, value: dict[str, str] | None) -> dict[str, str] | None:
        for name, text in (value or {}).items():
            if _SECRET_HEADER.search(name) and not find_variables(text):
                raise InvalidValueError(
                    f"{name} contains a secret, which would be visible in the pipeline; put it in "
                    f"an environment variable and reference it: `{name}: Bearer $SHOP_TOKEN`",
                    code="InlineCredentials",
                )
        return value

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the credentials for this source."""
        return find_variables(" ".join([self.path, *(self.http_headers or {}).values()]))

    @property
    def location(self) -> str | dict[str, Any]:
        """The location of the data: the path alone, or a dict with the request options."""
        keys = {*_Located.model_fields, "max_unpacked"}
        asked = self.model_dump(mode="json", include=keys, exclude_none=True)
        return self.path if asked.keys() <= {"path", "max_unpacked"} else asked

    @property
    def is_local(self) -> bool:
        """Whether the path is a file path rather than an address."""
        return "://" not in self.path

    @property
    def title(self) -> str:
        """The display name of the source, without credentials."""
        address = strip_login(self.path)
        return address if self.query is None else f"{address}: {' '.join(self.query.split())}"
