"""The settings of the console in a Pod."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Final

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    Json,
    ValidationError,
    field_validator,
)
from sluice.errors import InvalidInputError

PREFIX: Final = "SLUICE_CONSOLE_"
ANY_USER: Final = "*"
Names = Annotated[
    tuple[str, ...], BeforeValidator(lambda text: tuple(text.replace(",", " ").split()))
]
PublicUrl = Annotated[str, Field(pattern=r"^https?://\S+$")]


class Impersonation(BaseModel):
    """How the console verifies tokens itself, and the accounts that it may impersonate."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    client_id: Annotated[str, Field(min_length=1)]
    jwks_uri: Annotated[str, Field(pattern=r"^https://")]
    ca_bundle: str = ""
    user_claim: str = "email"
    groups_claim: str = "groups"
    prefix: Annotated[str, Field(pattern=r"^[a-z0-9.-]+:$")]
    users: Annotated[tuple[str, ...], Field(min_length=1)]
    groups: tuple[str, ...] = ()

    @field_validator("prefix")
    @classmethod
    def _check_prefix(cls, prefix: str) -> str:
        if prefix == "system:":
            raise ValueError("the prefix system: is reserved by Kubernetes")
        return prefix


class Settings(BaseModel):
    """Each field is read from the variable `SLUICE_CONSOLE_<NAME>`. Lists have commas."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    host: Annotated[str, Field(pattern=r"^[a-z0-9.-]+$")]
    """The DNS name under which browsers reach the console with HTTPS."""
    namespace: str
    """The namespace of the installation."""
    namespaces: Names = ()
    """The namespaces to show. If empty, all are shown."""
    issuer: str
    """The OIDC provider of the front."""
    impersonation: Json[Impersonation] | None = None
    """If set, users are impersonated, and their tokens are not passed on."""
    bind: str = "127.0.0.1"
    port: Annotated[int, Field(ge=1, le=65535)] = 8080
    account: Path = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    backend_namespaces: Names = ()
    """The namespaces that use this ledger and registry. If empty, all do."""
    ledger: str = Field(default="", repr=False)
    ledger_token_file: Path = Path("/etc/sluice/ledger/token")
    feature_store: str = Field(default="", repr=False)
    """The URL of the online store of `namespace`."""
    mlflow_link: PublicUrl = ""
    kubeflow_link: PublicUrl = ""


def read_settings(environment: Mapping[str, str]) -> Settings:
    """Return the settings in the environment.

    Raises:
        InvalidInputError: A variable is missing, unknown or invalid.
    """
    given = {
        name.removeprefix(PREFIX).lower(): value
        for name, value in environment.items()
        if name.startswith(PREFIX) and value
    }
    try:
        return Settings.model_validate(given)
    except ValidationError as error:  # its own message has the values, which may be passwords
        lines = (
            f"{PREFIX}{'.'.join(map(str, one['loc'])).upper()}: {one['msg']}"
            for one in error.errors()
        )
        raise InvalidInputError("\n".join(lines), code="InvalidSettings") from None
