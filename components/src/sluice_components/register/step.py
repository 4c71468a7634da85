"""The steps for champion lookup and registration."""

from sluice_components.artifacts import HTML, Artifact, Input, Model, Output, component


@component
def champion(tracking_uri: str, name: str) -> str:
    """Return the champion package's location and digest, or an empty string if there is none."""
    from sluice_components.register.stage import champion_reference

    return champion_reference(tracking_uri, name)


@component
def register(
    package: Input[Model],
    report: Input[HTML],
    tracking_uri: str,
    artifacts: str,
    name: str,
    alias: str,
    registered: Output[Artifact],
    serving: Input[Artifact] | None = None,
    trainer: str = "",
) -> str:
    """Register the package if it meets all requirements, and return the version."""
    from sluice_components.register.stage import register_plain

    location = {
        "tracking_uri": tracking_uri,
        "artifacts": artifacts,
        "name": name,
        "alias": alias,
        "trainer": trainer,
    }
    tested = serving.path if serving else ""
    registered.metadata.update(register_plain(package.path, location, report.path, tested))
    return str(registered.metadata["version"])
