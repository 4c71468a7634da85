"""The `source` section: where a table is, and which kind of source reads it."""

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self

from pydantic import Field, StrictInt, field_validator, model_validator
from sluice_base.errors import InvalidValueError
from sluice_topics.address import Topic, is_topic
from sluice_topics.errors import TopicError
from sluice_topics.settings import VARIABLES

from sluice_components.credentials import find_variables, shows_secret, strip_login
from sluice_components.project.field_types import ByteCount, Moment, Section
from sluice_components.table.format import FileType, TableFormat

KAFKA_VARIABLES: Final = VARIABLES
"""The variables of a topic. Unlike those that other sources reference, each is optional."""
_SECRET_PROPERTY: Final = re.compile(
    r"(token|credential|secret|password|key|authorization)$", re.IGNORECASE
)
_SECRET_HEADER: Final = re.compile(r"auth|key|token|secret|cookie|password", re.IGNORECASE)


def _find_other_kinds(named: Container[str]) -> dict[str, str]:
    """List the readers without importing them, because their libraries are slow or optional."""
    files = sorted((Path(__file__).parents[1] / "ingest" / "kinds").glob("[a-z]*.py"))
    return {one.stem.upper(): one.stem for one in files if one.stem.upper() not in named}


class SourceKind(StrEnum):
    """The kind of a source. The module of the same name in `ingest/kinds` reads it."""

    FILES = "files"
    DATABASE = "database"
    HTTP = "http"
    DELTA = "delta"
    ICEBERG = "iceberg"
    DVC = "dvc"
    KAFKA = "kafka"
    # Only the kinds that other code refers to need a line above.
    vars().update(_find_other_kinds(vars()))

    @property
    def has_versions(self) -> bool:
        """Whether earlier states of the table can be read again."""
        return "version" in _VARIANTS[self].keys

    @classmethod
    def from_path(cls, path: str) -> "SourceKind | None":
        """Return the kind that the form of a path implies, if any."""
        found = (kind for kind, one in _VARIANTS.items() if one.path and re.search(one.path, path))
        return next(found, None)

    @classmethod
    def from_log(cls, name: str) -> "SourceKind | None":
        """Return the kind that reads a table format, if any."""
        return next((kind for kind, one in _VARIANTS.items() if name and one.log == name), None)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Variant:
    keys: tuple[str, ...] = ("format", "encoding", "separator", "skip", "header", "sheet")
    """The kind's keys, in addition to those that all kinds accept."""
    path: str = ""
    """A pattern of the paths that imply the kind."""
    log: str = ""
    """The table format that implies the kind, as `ingest/table_log.py` names it."""


_LAYOUT: Final = _Variant().keys
_BOUNDS: Final = ("since", "until", "offsets")
_TOPIC_KEYS: Final = (*_BOUNDS, "avro_schema", "max_record", "bad_records", "changes")
_VARIANTS: Final = dict.fromkeys(SourceKind, _Variant()) | {
    SourceKind.FILES: _Variant(path="^sample://"),
    SourceKind.DATABASE: _Variant(keys=("query",)),
    SourceKind.HTTP: _Variant(keys=("http_headers", "rows", "pages", *_LAYOUT), path="^https?://"),
    SourceKind.DELTA: _Variant(keys=("version",), log="Delta Lake"),
    SourceKind.ICEBERG: _Variant(
        keys=("version", "catalog"),
        path=r"(^|/)(v\d+|\d+-[0-9a-f-]{36})(\.gz)?\.metadata\.json(\.gz)?$",
        log="Apache Iceberg",
    ),
    SourceKind.DVC: _Variant(keys=("version", "repo", *_LAYOUT)),
    SourceKind.KAFKA: _Variant(keys=("version", "format", *_TOPIC_KEYS)),
}
NAMING_KEYS: Final = {"catalog": SourceKind.ICEBERG, "repo": SourceKind.DVC}
"""The keys that name where `path` is looked up, and the kind that each implies."""


def _is_none(value: object) -> bool:
    return value is None


_Offset = Annotated[int, Field(ge=0, lt=2**53)]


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
    kind: SourceKind | None = Field(default=None, exclude_if=_is_none)
    """The kind of source. If omitted, it is inferred from the other keys and the data at `path`."""
    path: str = Field(min_length=1)
    """Location of the data: a file relative to the project file, or `s3://bucket/key`.

    A directory, a pattern such as `days/*.csv`, or a Delta or Iceberg table is read as one table.
    `gs://`, `abfs://` and `hdfs://` work like `s3://`. You can also use a file or an API at
    `https://…`, or a database: `postgresql://reader:$SHOP_PASSWORD@host/shop`.
    `$SHOP_PASSWORD` is read from that environment variable, or from the file named by
    `SHOP_PASSWORD_FILE`. `sample://breast-cancer` and `sample://diabetes` are built-in tables.
    A Kafka topic is `kafka://host:9092/topic`, or `kafkas://…` with TLS.
    """
    version: Annotated[StrictInt, Field(ge=0)] | Annotated[str, Field(min_length=1)] | None = Field(
        default=None, exclude_if=_is_none
    )
    """A Delta version, an Iceberg snapshot ID, tag or branch, a DVC revision, or a topic's offsets.

    Defaults to the latest version when the run starts. The model's lineage records it.
    """
    catalog: Annotated[str, Field(min_length=1)] | dict[str, str] | None = Field(
        default=None, exclude_if=_is_none
    )
    """The Iceberg catalog in which `path` names a table, such as `shop.orders`.

    Either its name in the configuration of PyIceberg, or its properties:
    `{uri: "https://catalog.example.org", warehouse: lake, token: $CATALOG_TOKEN}`.
    """
    repo: str | None = Field(default=None, min_length=1, exclude_if=_is_none)
    """URL of the Git repository in which DVC tracks `path`. Defaults to the enclosing one."""
    query: str | None = Field(default=None, min_length=1)
    """Table name or SELECT statement to read from a database or an SQLite file."""
    http_headers: dict[str, str] | None = None
    """Headers sent only to the source's HTTPS server: `{Authorization: Bearer $SHOP_TOKEN}`."""
    rows: str | None = Field(default=None, min_length=1)
    """Path to the rows in an API response, such as `data.items`. Defaults to the only list."""
    pages: Pages | None = None
    """Pagination settings for an API."""
    since: Moment | None = Field(default=None, exclude_if=_is_none)
    """Read the records of a topic whose timestamp is at or after this time, in UTC."""
    until: Moment | None = Field(default=None, exclude_if=_is_none)
    """Read the records of a topic whose timestamp is before this time, in UTC."""
    offsets: dict[_Offset, tuple[_Offset, _Offset]] | None = Field(
        default=None, exclude_if=_is_none
    )
    """The first offset and the one after the last, for each partition: `{0: [0, 500]}`."""
    avro_schema: str | None = Field(default=None, min_length=1, exclude_if=_is_none)
    """The `.avsc` file, or its text, for a topic with Avro values and no schema registry."""
    max_record: ByteCount | None = Field(default=None, exclude_if=_is_none)
    """Maximum size of a value in a topic, such as `8MiB`. Defaults to 1 MiB."""
    bad_records: Literal["fail", "skip"] | None = Field(default=None, exclude_if=_is_none)
    """`skip` leaves out, and counts, a topic's tombstones and the records that cannot be decoded.

    By default, the first such record is an error.
    """
    changes: Literal["append", "upsert", "debezium"] | None = Field(
        default=None, exclude_if=_is_none
    )
    """How the records of a topic change the table that it describes. `sluice init` detects this.

    With `upsert`, a record replaces the row of its key, and a tombstone deletes it. `debezium`
    reads change events, also flattened ones. With `append`, each record is a new row. All three
    convert Kafka Connect's types in Debezium events and in wrapped JSON.
    By default, each record is a row exactly as it was written.
    """


class Source(TableFormat, _Located):
    """A table in files, a lake, a database, an API or a topic. Omitted settings are detected."""

    max_unpacked: ByteCount | None = None
    """Maximum size of a decompressed source, or of the rows from a database or an API.

    For example, `4GiB`. Defaults to 1 GiB or 100 times the file size, whichever is larger.
    """

    @field_validator("path")
    @classmethod
    def _has_no_login(cls, value: str) -> str:
        if is_topic(value):
            return _require_topic(value)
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

    @field_validator("repo")
    @classmethod
    def _has_no_token(cls, value: str | None) -> str | None:
        if value is not None and shows_secret(value):
            raise InvalidValueError(
                "contains credentials, which would be visible in the pipeline and the model card; "
                "use an SSH key or a credential helper of Git",
                code="InlineCredentials",
            )
        return value

    @field_validator("catalog")
    @classmethod
    def _has_plain_properties(cls, value: str | dict[str, str] | None) -> Any:
        for name, text in (value if isinstance(value, dict) else {"name": value or ""}).items():
            if shows_secret(text) or (_SECRET_PROPERTY.search(name) and not find_variables(text)):
                raise InvalidValueError(
                    f"{name} contains a secret, which would be visible in the pipeline; put it in "
                    "an environment variable and reference it, as in `token: $CATALOG_TOKEN`",
                    code="InlineCredentials",
                )
            if name.endswith("impl"):
                raise InvalidValueError(
                    f"{name} would import code; set it in the configuration of PyIceberg instead",
                    code="UnsupportedCatalogProperty",
                )
        return value

    @model_validator(mode="after")
    def _keys_fit_kind(self) -> Self:
        """Reject the keys of other kinds. A source without a kind may have any of them."""
        if (kind := self.stated_kind) is None:
            return self
        others = {key for one in _VARIANTS.values() for key in one.keys} - {*_VARIANTS[kind].keys}
        if found := sorted(key for key in others if getattr(self, key) is not None):
            raise InvalidValueError(
                f"`{found[0]}` does not apply to `kind: {kind}`; remove it, or change `kind`",
                code="ConflictingFields",
            )
        return self

    @model_validator(mode="after")
    def _topic_keys_agree(self) -> Self:
        if message := next(self._list_topic_conflicts(), ""):
            raise InvalidValueError(message, code="ConflictingFields")
        return self

    def _list_topic_conflicts(self) -> Iterator[str]:
        stated = [key for key in _TOPIC_KEYS if getattr(self, key) is not None]
        if not self.is_topic and (stated or self.kind is SourceKind.KAFKA):
            yield f"`{(*stated, 'kind: kafka')[0]}` needs a `path` such as kafka://host:9092/topic"
        if self.is_topic and self.stated_kind is not SourceKind.KAFKA:
            yield f"the path is a Kafka topic, so the kind cannot be `{self.stated_kind}`"
        if self.is_topic and self.format not in {None, FileType.JSON, FileType.AVRO}:
            yield "the `format` of a topic must be `json` or `avro`"
        if self.avro_schema and self.format is FileType.JSON:
            yield "`avro_schema` does not apply to `format: json`; remove one of them"
        if self.since and self.until and self.since >= self.until:
            yield "`since` must be before `until`"
        if self.offsets is not None and self.version is not None:
            yield "`version` includes the offsets; remove `offsets` or `version`"
        reversed_ = (number for number, (a, b) in (self.offsets or {}).items() if a > b)
        yield from (f"the `offsets` of partition {n} end before they start" for n in reversed_)

    @property
    def is_topic(self) -> bool:
        """Whether `path` is a Kafka topic."""
        return is_topic(self.path)

    @property
    def has_updates(self) -> bool:
        """Whether this is a topic whose records replace and delete rows."""
        return self.changes in {"upsert", "debezium"}

    @property
    def stated_kind(self) -> SourceKind | None:
        """The kind, if `kind`, another key or the address of a topic determines it."""
        implied = (kind for key, kind in NAMING_KEYS.items() if getattr(self, key) is not None)
        return self.kind or next(implied, SourceKind.KAFKA if self.is_topic else None)

    @property
    def is_named_elsewhere(self) -> bool:
        """Whether `path` is a name in a catalog or a repository, not a location."""
        return any(getattr(self, key) is not None for key in NAMING_KEYS)

    @property
    def variables(self) -> tuple[str, ...]:
        """The environment variables that hold the credentials for this source."""
        if self.is_topic:
            return KAFKA_VARIABLES
        properties = self.catalog if isinstance(self.catalog, dict) else {}
        texts = [self.path, *(self.http_headers or {}).values(), *properties.values()]
        return find_variables(" ".join(texts))

    @property
    def location(self) -> str | dict[str, Any]:
        """The location of the data: the path alone, or a dict with the request options."""
        keys = {*_Located.model_fields, "max_unpacked"}
        asked = self.model_dump(mode="json", include=keys, exclude_none=True)
        return self.path if asked.keys() <= {"path", "max_unpacked"} else asked

    @property
    def is_local(self) -> bool:
        """Whether the path is a file path rather than an address."""
        return "://" not in self.path and not self.is_named_elsewhere

    @property
    def title(self) -> str:
        """The display name of the source, without credentials."""
        address = strip_login(self.path)
        catalog = self.catalog
        if isinstance(catalog, dict):
            catalog = " ".join(
                catalog[key] for key in ("name", "uri", "warehouse") if key in catalog
            )
        if place := catalog or self.repo:
            address = f"{address} in {strip_login(place)}"
        if self.version is not None:
            address = f"{address}@{self.version}"
        for key, bound in self.model_dump(mode="json", include=set(_BOUNDS)).items():
            text = {int(n): bound[n] for n in sorted(bound, key=int)} if key == "offsets" else bound
            address += f" {key} {text}".removesuffix("T00:00:00")
        return address if self.query is None else f"{address}: {' '.join(self.query.split())}"


def _require_topic(path: str) -> str:
    try:
        Topic.parse(path)
    except TopicError as error:
        raise InvalidValueError(str(error), code=error.code) from None
    return path
