"""The build backend of the repository's root, which builds the wheel of this folder.

Source: PEP 517, in-tree build backends; PEP 660.
"""

from contextlib import chdir
from pathlib import Path
from typing import Any

from hatchling import build

_HERE = Path(__file__).resolve().parent


def build_wheel(wheel_directory: str, *options: Any, **named: Any) -> str:
    """Build the wheel, and return its file name."""
    target = Path(wheel_directory).resolve()
    with chdir(_HERE):
        return build.build_wheel(str(target), *options, **named)


def get_requires_for_build_editable(*options: Any, **named: Any) -> list[str]:
    """Return the packages that hatchling needs for an editable wheel."""
    with chdir(_HERE):
        return build.get_requires_for_build_editable(*options, **named)


def build_editable(wheel_directory: str, *options: Any, **named: Any) -> str:
    """Build the wheel for `pip install --editable`, and return its file name."""
    target = Path(wheel_directory).resolve()
    with chdir(_HERE):
        return build.build_editable(str(target), *options, **named)


def build_sdist(*options: Any, **named: Any) -> str:
    """Fail with advice, because Sluice is released only as a wheel."""
    raise SystemExit("Sluice has no source distribution. Add --wheel, or run `make wheel`.")
