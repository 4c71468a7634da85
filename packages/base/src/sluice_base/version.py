"""The version of Sluice. `make version` changes it."""

from typing import Final

VERSION: Final = "0.5.0"
"""The version of the packages and charts, and the tag of the images."""
