"""The errors of the online store."""

from sluice_features.errors import FeatureError


class StoreError(FeatureError):
    """The store rejected an operation, and a retry will not help."""


class StoreUnavailableError(StoreError):
    """The store cannot be reached, or did not respond in time."""


class ViewNotFilledError(StoreError):
    """The store has no copy of a view. It was never filled, or it was deleted or evicted."""
