"""The step that fills the online store."""

from sluice_components.artifacts import component


@component
def materialize(models: list[str], base: str = "", tracking_uri: str = "") -> int:
    """Fill the online store with the views of some models, and return the number of keys."""
    from sluice_components.materialize.stage import materialize_plain

    return materialize_plain(models, base, tracking_uri)
