"""The Sluice version, which is the same for all its packages."""

from importlib.metadata import PackageNotFoundError, version


def read_version() -> str:
    """Return the installed version of `sluice-cli`, or of the combined `sluice` wheel."""
    try:
        return version("sluice-cli")
    except PackageNotFoundError:
        return version("sluice")
