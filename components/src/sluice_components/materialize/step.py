"""The steps that fill the online store."""

from sluice_components.artifacts import Artifact, Input, Model, Output, component


@component
def materialize(
    models: list[str], base: str = "", tracking_uri: str = "", allow_shrink: bool = False
) -> int:
    """Fill the online store with the views of some models, and return the number of keys."""
    from sluice_components.materialize.stage import materialize_plain

    return materialize_plain(models, base, tracking_uri, allow_shrink=allow_shrink)


@component
def fill(
    package: Input[Model], registered: Input[Artifact], base: str, filled: Output[Artifact]
) -> int:
    """Fill the views of a new version before it is deployed, and return the number of keys."""
    from sluice_components.materialize.stage import fill_package_plain

    filled.metadata.update(registered.metadata)
    return fill_package_plain(package.path, base)
