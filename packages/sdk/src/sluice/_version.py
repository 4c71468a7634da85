"""The installed version, as `sluice.__version__`."""

from sluice.services.version import read_version

__version__ = read_version()
