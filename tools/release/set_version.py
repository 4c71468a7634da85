"""Copy the version in pyproject.toml to the files that must repeat it. `make version` runs this.

A development version has the form `0.3.0-dev0`, which is valid for pip, for Helm and as a tag.
"""

import argparse
import re
import sys
import tomllib
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
VERSION: Final = r"\d+\.\d+\.\d+(?:-(?:dev|rc)\d+)?"
_PROJECTS: Final = (
    "pyproject.toml",
    "*/pyproject.toml",
    "apps/*/pyproject.toml",
    "packages/*/pyproject.toml",
    "tools/images/*/pyproject.toml",
)
_DOCKERFILES: Final = ("*/Dockerfile", "packages/*/Dockerfile", "tools/images/*/Dockerfile")
_EXAMPLES: Final = ("docs/**/*.md", "examples/production/spark/*", "components/README.md")
COPIES: Final = {
    r'^version = "': _PROJECTS,
    r'^VERSION: Final = "': ("packages/base/src/sluice_base/version.py",),
    r"^ARG VERSION=": _DOCKERFILES,
    r"\bsluice-(?:components|ledger|mlflow|operator|serving|serving-v1|spark|NAME):": (
        *_DOCKERFILES,
        *_EXAMPLES,
    ),
    r"defaultImageVersion: |charts/sluice --version ": _EXAMPLES,
    r"(?<!\w)version: ": ("helm/*/Chart.yaml",),
    r'^appVersion: "?': tuple(
        f"helm/{chart}/Chart.yaml"
        for chart in (
            "grafana-dashboards",
            "ledger",
            "mlflow",
            "operator",
            "seldon",
            "sluice",
            "team",
        )
    ),
    r"repository: sluice-\w+\n(?: +#.*\n)* +tag: ": (
        "helm/object-store/values.yaml",
        "helm/seldon/official/setup.values.yaml",
    ),
}
"""The text that precedes a copy of the version, and the files that have it."""


def main() -> int:
    """Write the copies. With `--check`, return 1 if any of them differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", nargs="?", help="default: the version in pyproject.toml")
    parser.add_argument("--check", action="store_true", help="write nothing, list stale files")
    given = parser.parse_args()
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    version = given.version or settings["tool"]["sluice"]["version"]
    if not re.fullmatch(VERSION, version):
        parser.error(f"{version} is not a version such as 0.3.0, 0.3.0-rc1 or 0.3.0-dev0")
    changes = list_changes(ROOT, version)
    for path, text in changes.items():
        if given.check:
            print(f"{path.relative_to(ROOT)} has another version; run `make version`")
        else:
            path.write_text(text, encoding="utf-8")
    return int(given.check and bool(changes))


def list_changes(root: Path, version: str) -> dict[Path, str]:
    """Return the new text of each file that has another version."""
    changes: dict[Path, str] = {}
    for prefix, patterns in COPIES.items():
        for path in (path for pattern in patterns for path in root.glob(pattern)):
            old = changes.get(path) or path.read_text(encoding="utf-8")
            new = re.sub(rf"({prefix}){VERSION}", rf"\g<1>{version}", old, flags=re.MULTILINE)
            if new != old:
                changes[path] = new
    return changes


if __name__ == "__main__":
    sys.exit(main())
