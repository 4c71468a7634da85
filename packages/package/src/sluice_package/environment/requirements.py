"""The versions that a package pins. They identify its environment, and its digest covers them."""

import hashlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from sluice_package.environment.interpreter import read_versions
from sluice_package.errors import PackageError
from sluice_package.package import ModelPackage

_PIN: Final = re.compile(r"([A-Za-z0-9][\w.-]*)==(\d[\w.+!]*)", re.ASCII)
_ARCHIVES: Final = (".whl", ".zip", ".tar", ".gz", ".tgz", ".bz2", ".xz")


@dataclass(frozen=True, slots=True)
class Requirements:
    """A minor version of Python, and the exact version of each library."""

    python: str
    versions: Mapping[str, str]

    @classmethod
    def parse(cls, python: str, lines: Iterable[str]) -> Self:
        """Accept only `NAME==VERSION`, so that a package cannot choose where code comes from.

        Raises:
            PackageError: A line is anything else, such as a URL, a path or an option.
        """
        versions = {}
        for number, line in enumerate(lines, 1):
            if not (pin := _PIN.fullmatch(line)) or line.endswith(_ARCHIVES):
                start = re.split(r"[^\w.-]", line, maxsplit=1)[0]  # a URL can contain a password
                raise _invalid_requirements_error(
                    f"requirement {number} ({start}) is not NAME==VERSION, and Sluice does not"
                    " install from URLs, paths or version ranges"
                )
            versions[re.sub(r"[-_.]+", "-", pin[1]).lower()] = pin[2]
        if not (minor := re.match(r"3\.[0-9]+", python)) or not versions:
            raise _invalid_requirements_error("the package does not record its library versions")
        return cls(minor[0], dict(sorted(versions.items())))

    @classmethod
    def read(cls, package: ModelPackage) -> Self:
        """Return the requirements in the package's lineage. See `parse` for the errors."""
        match package.lineage.get("environment"):
            case {"python": str(python), "requirements": list(lines)}:
                return cls.parse(python, map(str, lines))
            case _:
                return cls.parse("", ())

    @property
    def text(self) -> str:
        """The content of a `requirements.txt`."""
        return "".join(f"{name}=={version}\n" for name, version in self.versions.items())

    @property
    def name(self) -> str:
        """The name of the environment, which is also valid in `model.requirements`."""
        return "env-" + hashlib.sha256(f"{self.python}\n{self.text}".encode()).hexdigest()[:12]

    def compare(self, python: Path | None = None) -> list[str]:
        """Return the differences of an interpreter, or by default of this process."""
        found = read_versions(self.versions, python)
        found["python"] = ".".join(found["python"].split(".")[:2])
        return [
            f"{name} {wanted} (installed: {found.get(name, 'none')})"
            for name, wanted in {"python": self.python, **self.versions}.items()
            if not _is_same_release(found.get(name, ""), wanted)
        ]


def _is_same_release(one: str, other: str) -> bool:
    """Accept the public build for one such as `2.5.1+cpu`, which the self-check then tests."""
    return one == other.partition("+")[0] or other in {one, one.partition("+")[0]}


def _invalid_requirements_error(problem: str) -> PackageError:
    return PackageError(
        problem,
        hint="import the model again with `sluice package --python INTERPRETER`",
        code="InvalidRequirements",
    )
