"""Opens the online store that a URL names."""

from collections.abc import Mapping
from pathlib import Path

from sluice_features.online.backend import StoreError
from sluice_features.online.sqlite import SqliteBackend
from sluice_features.online.store import OnlineStore

STORE_VARIABLE = "SLUICE_FEATURE_STORE"
STORE_FILE = "features.db"
"""The default store in local mode, in the state directory."""
TIMEOUT_SECONDS = 1.0
_SERVER_SCHEMES = {"redis": "redis", "valkey": "redis", "rediss": "rediss", "valkeys": "rediss"}


def find_store_url(environment: Mapping[str, str], state_directory: Path) -> str:
    """Return the configured URL, or else that of the file in the state directory."""
    return environment.get(STORE_VARIABLE) or f"sqlite:///{state_directory.absolute() / STORE_FILE}"


def open_store(url: str, *, timeout: float = TIMEOUT_SECONDS) -> OnlineStore:
    """Return the store at a URL. It connects on first use, and reconnects after a failure.

    Args:
        url: `sqlite:///PATH`, or `valkey://`, `redis://`, `valkeys://` or `rediss://` followed by
            `[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`.
        timeout: The seconds to wait for a connection or a response. A timeout is not retried.

    Raises:
        StoreError: The URL is invalid.
    """
    scheme, _, rest = url.strip().partition("://")
    if scheme == "sqlite" and rest.startswith("/") and rest.strip("/") not in {"", ":memory:"}:
        return OnlineStore(SqliteBackend(Path(rest[1:]).absolute(), timeout))
    if rest and scheme in _SERVER_SCHEMES:
        from sluice_features.online.valkey import ValkeyBackend  # noqa: PLC0415 - a slow import

        return OnlineStore(ValkeyBackend(scheme, f"{_SERVER_SCHEMES[scheme]}://{rest}", timeout))
    raise StoreError(
        f"The URL of the online store is invalid. Set {STORE_VARIABLE} to "
        "sqlite:////absolute/path.db, valkey://:PASSWORD@HOST:6379, or valkeys://... for TLS.",
        code="InvalidStoreUrl",
    )
