"""Service settings from environment variables. Unknown or invalid variables are rejected."""

from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Literal

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    Json,
    SecretStr,
    ValidationError,
    ValidationInfo,
    field_validator,
)

from sluice_ledger.archive.policy import ArchivePolicy, Location, Rate
from sluice_ledger.errors import LedgerError
from sluice_ledger.server.request_body import BODY_BYTES

PREFIX = "SLUICE_LEDGER_"
OF_CLIENTS = frozenset({"token", "token_file", "namespace"})
"""Variables with the same prefix that configure clients rather than the service."""


class SettingsError(LedgerError):
    """The service's environment variables are invalid. The message has one line per problem."""


class Settings(BaseModel):
    """Service settings. Each field is set by the variable `SLUICE_LEDGER_<FIELD>`."""

    model_config = ConfigDict(frozen=True, extra="forbid", use_attribute_docstrings=True)

    database: SecretStr
    """`postgresql+psycopg://USER:PASSWORD@HOST:PORT/DATABASE`; a password may also come from
    `PGPASSWORD` or `PGPASSFILE`."""
    tokens_file: Path
    """File with the digest and scopes of each token. It is reloaded when it changes."""
    subject_keys: SecretStr = SecretStr("")
    """Random secrets for the digests of subjects, separated by commas, with the current one first.
    By default, the ledger generates a key and keeps it in the database."""
    port: Annotated[int, Field(ge=0, le=65535)] = 8080
    """Port for the API, health checks and metrics. 0 selects any free port."""
    bind: str = "::"
    """Address to listen on."""
    retention_days: Annotated[int, Field(ge=1, le=3650)] | None = None
    """Whole days to keep records, by day of arrival. Later labels match no prediction. By default,
    30 days or 1.5 times the longest maturity of a gate, whichever is longer."""
    archive: Location | None = None
    """Directory or `s3://BUCKET/PATH` in which every prediction is archived as Parquet."""
    sample_rate: Rate = 1.0
    """Share of the predictions that the database keeps. Less than 1 requires an archive."""
    sample_rates: Json[dict[str, Rate]] | None = None
    """Other sample rates by deployment name, as a JSON object."""
    body_bytes: Annotated[int, Field(ge=1 << 10, le=1 << 30)] = BODY_BYTES
    """Maximum size of a request body."""
    waiting_bytes: Annotated[int, Field(ge=1 << 20, le=1 << 34)] = 64 << 20
    """Memory limit for all request bodies. Further requests get 429 and `Retry-After`."""
    commit_records: Annotated[int, Field(ge=1, le=100_000)] = 20_000
    """Maximum records per commit. Concurrent requests share a commit."""
    grace_seconds: Annotated[int, Field(ge=1, le=600)] = 20
    """Time allowed for in-flight requests to finish during shutdown."""
    audit_key_file: Path | None = None
    """File with the secret that signs checkpoints of the audit log. It is read for each one."""
    checkpoint_seconds: Annotated[int, Field(ge=1, le=120)] = 60
    """Interval at which new audit entries are covered by a signed checkpoint."""
    checkpoint_file: Path | None = None
    """File to which each checkpoint is appended."""
    checkpoint_config_map: Annotated[str, Field(pattern=r"^[a-z0-9.-]*$")] = ""
    """ConfigMap in the Pod's namespace to which each checkpoint is added."""
    log_level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    """Minimum log level."""

    @field_validator("sample_rate", "sample_rates")
    @classmethod
    def _require_archive(cls, value: object, info: ValidationInfo) -> object:
        if value and value != 1 and info.data.get("archive", "invalid") is None:
            raise ValueError(f"requires {PREFIX}ARCHIVE, which keeps the other predictions")
        return value

    @property
    def archive_policy(self) -> ArchivePolicy | None:
        """The settings of the archive, if there is one."""
        if self.archive is None:
            return None
        rates = self.sample_rates or {}
        return ArchivePolicy(
            location=self.archive, sample_rate=self.sample_rate, sample_rates=rates
        )


def settings_of(environment: Mapping[str, str]) -> Settings:
    """Read the settings from environment variables.

    Raises:
        SettingsError: A variable is missing, unknown or invalid. Each problem has its own line.
    """
    given = {
        name.removeprefix(PREFIX).lower(): value
        for name, value in environment.items()
        if name.startswith(PREFIX) and value
    }
    try:
        return Settings.model_validate({k: v for k, v in given.items() if k not in OF_CLIENTS})
    except ValidationError as error:
        problems = error.errors(include_url=False, include_context=False, include_input=False)
        lines = [
            _format_problem(str(one["loc"][0]), one["type"], one["msg"], given) for one in problems
        ]
        raise SettingsError("\n".join(lines), code="InvalidSettings") from None


def _format_problem(field: str, error_type: str, message: str, given: Mapping[str, str]) -> str:
    name = PREFIX + field.upper()
    if error_type == "missing":
        about = " ".join((Settings.model_fields[field].description or "").split())
        return f"{name}: required but not set. {about}"
    if given[field].startswith("tcp://") or "service_" in field or "_tcp" in field:
        return (
            f"{name}: Kubernetes injected this variable for a Service with the same name; set"
            " enableServiceLinks: false in the Pod spec"
        )
    if error_type != "extra_forbidden":
        shown = (
            "" if field in {"database", "subject_keys", "archive"} else f" (got {given[field]!r})"
        )
        return f"{name}: {message.removeprefix('Value error, ')}{shown}"
    near = get_close_matches(field, Settings.model_fields, n=1)
    return f"{name}: unknown setting" + (
        f"; did you mean {PREFIX}{near[0].upper()}?" if near else ""
    )
