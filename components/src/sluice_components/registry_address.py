"""Addresses of MLflow's stores: which one applies, and how a local path is written in one."""

import os
import re
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from sluice_base.environment import override_variables
from sluice_base.errors import CodedError
from sluice_base.masking import hide_passwords
from sluice_base.text import Text

from sluice_components.errors import RegistrationError

TRACKING_URI: Final = "MLFLOW_TRACKING_URI"
"""Environment variable for the tracking server, which is also the registry by default."""
REGISTRY_URI: Final = "MLFLOW_REGISTRY_URI"
"""Environment variable for a registry that is separate from the tracking server."""
ADD_MODEL: Final = Text("run {sluice train} or {sluice package --from}")
_SQLITE: Final = "sqlite:///"
_OPEN_CATALOG: Final = "uc:"
_DATABRICKS_CATALOG: Final = "databricks-uc"
_OPTIONS: Final = re.compile(r"\?\w+=[^/?]*$")
_SCHEME: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:/")
_FILE_URI: Final = re.compile(r"file:(//[^/]*)?")


@dataclass(frozen=True, slots=True, kw_only=True)
class Addresses:
    """The two URIs that an MLflow client needs."""

    tracking: str
    registry: str


def find_default_uri() -> str:
    """Return the registry that MLflow's environment variables select, or an empty string."""
    return os.environ.get(REGISTRY_URI) or os.environ.get(TRACKING_URI, "")


def find_addresses(registry: str) -> Addresses:
    """Return a registry's URI with that of the tracking server that has its runs.

    A registry is its own tracking server, unless it is a Unity Catalog or `MLFLOW_REGISTRY_URI`.
    """
    tracking = registry
    if is_catalog(registry) or registry == os.environ.get(REGISTRY_URI):
        # Without a tracking URI, MLflow would create a store in the working directory.
        own = registry.removeprefix(_OPEN_CATALOG).replace(_DATABRICKS_CATALOG, "databricks", 1)
        tracking = os.environ.get(TRACKING_URI) or own
    return Addresses(tracking=tracking, registry=registry)


def use_artifact_server(registry: str) -> AbstractContextManager[None]:
    """Download from a registry's server. MLflow resolves `mlflow-artifacts:` by a variable."""
    tracking = find_addresses(registry).tracking
    return override_variables({TRACKING_URI: tracking} if tracking.startswith("http") else {})


def is_catalog(uri: str) -> bool:
    """Return whether a URI refers to a Unity Catalog."""
    return uri.startswith((_OPEN_CATALOG, _DATABRICKS_CATALOG))


def refuse_catalog(uri: str) -> None:
    """Reject a Unity Catalog for work that needs runs, tags or aliases.

    Raises:
        RegistrationError: The URI, or the default for an empty one, is a Unity Catalog.
    """
    if is_catalog(uri := uri or find_default_uri()):
        raise RegistrationError(
            f"{hide_passwords(uri)}: Sluice can load a model version from Unity Catalog, but"
            " cannot list or register models there",
            hint=f"specify an MLflow server or a workspace, or unset {REGISTRY_URI}",
            code="UnsupportedRegistry",
        )


def sqlite_uri(file: Path) -> str:
    """Return the URI of a SQLite store, whichever characters its path contains."""
    path = str(file.absolute())
    # Slashes are escaped too, because MLflow creates the directories of the undecoded path.
    return _SQLITE + (quote(path, safe="") if re.search("[%?]", path) else path)


def sqlite_file(uri: str) -> Path | None:
    """Return the file of a SQLite store, or None for other kinds of store."""
    if not uri.startswith(_SQLITE):
        return None
    return _decode_path(_OPTIONS.sub("", uri.removeprefix(_SQLITE))).absolute()


def require_store(uri: str, error: type[CodedError], alternative: str) -> None:
    """Raise an error for an empty workspace, in which MLflow would create a store."""
    if (store := sqlite_file(uri)) and not store.exists():
        raise error(
            f"{store.parent}: no model has been trained in this workspace",
            hint=ADD_MODEL + ", " + alternative,
            code="EmptyWorkspace",
        )


def to_mlflow_uri(uri: str) -> str:
    """Return a URI with which MLflow opens the same store as Sluice."""
    file, path = sqlite_file(uri), _OPTIONS.sub("", uri)
    if file is None or not re.search("[%?]", path):
        return uri
    from sqlalchemy import make_url  # noqa: PLC0415 - slow to import

    escaped, options = quote(str(file), safe=""), uri.removeprefix(path)
    if make_url(f"{_SQLITE}%25").database == "%":
        return f"{_SQLITE}{escaped}{options}"
    # SQLAlchemy 2.0 does not decode the path, so SQLite must.
    return f"{_SQLITE}file:{escaped}?uri=true{options.replace('?', '&')}"


def to_artifact_uri(location: str) -> str:
    """Return a location that MLflow reads correctly. It parses even a plain path as a URI."""
    is_ambiguous = location.startswith("/") and re.search("[%?#;]", location)
    return Path(location).as_uri() if is_ambiguous else location


def find_local_path(location: str) -> Path | None:
    """Return the path of a plain path or a `file:` URI, or None for any other URI."""
    if prefix := _FILE_URI.match(location):
        return _decode_path(location[prefix.end() :])
    return None if _SCHEME.match(location) else Path(location)


def _decode_path(text: str) -> Path:
    """Decode the path of a URI, unless it is an existing path that was not encoded."""
    decoded = unquote(text)
    # Unlike `Path.exists`, these calls do not fail for a name that is too long.
    is_literal = not os.path.exists(decoded) and os.path.exists(text)  # noqa: PTH110
    return Path(text if is_literal else decoded)
