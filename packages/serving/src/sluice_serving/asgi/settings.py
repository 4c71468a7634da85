"""The files in a server's folder. MLServer reads the same files, so its own keys are ignored."""

from pathlib import Path
from typing import Annotated, Any, TypeVar

from pydantic import BaseModel, Field, ValidationError

from sluice_serving.errors import SettingsError
from sluice_serving.relay.settings import RelaySettings
from sluice_serving.settings import format_invalid_settings

Port = Annotated[int, Field(ge=0, le=65_535)]
Document = TypeVar("Document", bound=BaseModel)


class ServerSettings(BaseModel):
    """`settings.json`."""

    host: str = "127.0.0.1"
    http_port: Port = 8080
    metrics_port: Port = 8082
    server_name: str = "sluice"
    drain_seconds: Annotated[float, Field(ge=0)] = 0
    """How long open connections can still send a request after a stop signal."""


class ModelParameters(BaseModel):
    """The location of the package, and the settings of the runtime."""

    uri: str = "."
    version: str | None = None
    extra: dict[str, Any] = Field(default_factory=dict)
    server: RelaySettings | None = None
    """The server to forward requests to. `uri` is then its sample, if it is set."""
    credentials: str | None = None
    """A folder with the files of that server's Secret."""


class ModelSettings(BaseModel):
    """`model-settings.json`."""

    name: str = Field(min_length=1)
    parameters: ModelParameters = ModelParameters()


def read_settings(path: Path, kind: type[Document]) -> Document:
    """Read one of the files.

    Raises:
        SettingsError: It is missing or invalid.
    """
    try:
        return kind.model_validate_json(path.read_text(encoding="utf-8-sig"))
    except OSError as error:
        problem = error.strerror
    except UnicodeError:
        problem = "is not UTF-8"
    except ValidationError as error:
        problem = format_invalid_settings(error)
    raise SettingsError(f"{path}: {problem}", code="InvalidSettings")
