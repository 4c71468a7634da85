"""The installed version, as `sluice.__version__`."""

from sluice_base.version import VERSION

__version__ = VERSION
