"""The online store, from which model servers read the features of a key."""

from sluice_features.online.backend import StoreError, StoreUnavailableError, ViewNotFilledError
from sluice_features.online.status import ViewStatus
from sluice_features.online.store import OnlineStore, Reading
from sluice_features.online.url import STORE_VARIABLE, find_store_url, open_store
from sluice_features.online.values import write_values

__all__ = [
    "STORE_VARIABLE",
    "OnlineStore",
    "Reading",
    "StoreError",
    "StoreUnavailableError",
    "ViewNotFilledError",
    "ViewStatus",
    "find_store_url",
    "open_store",
    "write_values",
]
