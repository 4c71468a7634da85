"""Describes the training environment: Python, the libraries and Sluice's own source."""

import hashlib
import platform
import sys
from collections.abc import Iterable, Mapping
from functools import lru_cache
from importlib.metadata import packages_distributions, version
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from sluice_package.digest import canonical_json
from sluice_package.model_code import list_imports

from sluice_components.model_file import find_code

NEEDED_TO_PREDICT: Final = ("scikit-learn", "pandas", "numpy", "cloudpickle")
"""The libraries that are required to load a model, in addition to a loader."""
OUR_SOURCE: Final = (
    "sluice_base",
    "sluice_components",
    "sluice_features",
    "sluice_package",
    "sluice_topics",
)


def pinned_requirements(model: Any = None) -> tuple[str, ...]:
    """Return the libraries that the model needs, pinned to the installed versions.

    Args:
        model: A scikit-learn pipeline, whose steps may come from other libraries.
    """
    parts = () if model is None else model.get_params().values()
    carried = find_code(model)
    used = {type(part).__module__.partition(".")[0] for part in parts} - carried.keys()
    used |= {name for text in carried.values() for _, name in list_imports(text, later=True)}
    used.update(*(part.libraries for part in parts if type(part).__name__ == "OwnModel"))
    others = find_packages(used)
    names = dict.fromkeys((*NEEDED_TO_PREDICT, *others))
    return tuple(f"{name}=={version(name)}" for name in names)


def find_packages(modules: Iterable[str]) -> list[str]:
    """Return the names of the installed packages that provide these top-level modules."""
    known = {"sklearn": "scikit-learn", "numpy": "numpy", "pandas": "pandas"}
    wanted = set(modules) - sys.stdlib_module_names
    rest = wanted - known.keys()
    installed = _map_modules((*sys.path, *_list_installed())) if rest else {}
    found = {known[name] for name in wanted & known.keys()}
    return sorted(found.union(*(installed.get(name, ()) for name in rest)))


@lru_cache(maxsize=1)
def _map_modules(_installation: tuple[str, ...]) -> Mapping[str, list[str]]:
    """Return the packages of each module. Reading all their file lists takes a second."""
    return packages_distributions()


def digest_json(value: Any) -> str:
    """Return the SHA-256 digest of a plain value's canonical JSON."""
    return f"sha256:{hashlib.sha256(canonical_json(value)).hexdigest()}"


def environment(model: Any = None) -> dict[str, Any]:
    """Return the Python version, platform, model requirements and a digest of all packages."""
    return {
        "python": platform.python_version(),
        "platform": f"{sys.platform}-{platform.machine()}",
        "requirements": list(pinned_requirements(model)),
        "digest": digest_json(
            {"python": platform.python_version(), "installed": _list_installed()}
        ),
    }


def source_digest(packages: Iterable[str] = OUR_SOURCE) -> str:
    """Return a SHA-256 digest of the names and contents of the packages' Python files."""
    files: dict[str, str] = {}
    for package in packages:
        files |= _digest_files(package)
    return digest_json(files)


def _list_installed() -> list[str]:
    """Return the name and version of every installed package, from `.dist-info` names."""
    folders = (Path(entry or ".") for entry in sys.path)
    found = (path.name for folder in folders for path in folder.glob("*.dist-info"))
    # reading the metadata itself would be the slowest part of packaging
    return sorted({name.removesuffix(".dist-info").lower() for name in found})


def _digest_files(package: str) -> dict[str, str]:
    spec = find_spec(package)
    assert spec is not None, (
        f"{package} is installed, because this file is part of it or imports it"
    )
    if spec.submodule_search_locations is None:
        return {package: hashlib.sha256(Path(str(spec.origin)).read_bytes()).hexdigest()}
    return {
        f"{package}/{path.relative_to(root).as_posix()}": hashlib.sha256(
            path.read_bytes()
        ).hexdigest()
        for root in map(Path, spec.submodule_search_locations)
        for path in sorted(root.rglob("*.py"))
    }
