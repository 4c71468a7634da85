"""The sections of the project file that name a team's functions: steps, checks and others."""

import ast
import hashlib
import re
from collections.abc import Iterator
from datetime import timedelta
from functools import reduce
from operator import getitem, not_
from typing import Annotated, Any, Final, Literal, Self

from pydantic import AfterValidator, ConfigDict, Field, field_validator, model_validator
from sluice_base.errors import InvalidValueError

from sluice_components.errors import KeyPath
from sluice_components.project.field_types import ColumnName, Duration, Section

_LONGEST_NAME: Final = 30
"""A Pod's name has 63 characters for the project, the task and a suffix."""
_FINDS_BY_NAME: Final = re.compile(r"\b(globals|locals|eval|exec)\(|vars\(\)|sys\.modules")


def _require_pin(value: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][\w.-]*==\d[\w.+!]*", value, re.ASCII):
        raise InvalidValueError(
            "must be a library with its exact version, such as holidays==0.85",
            code="InvalidRequirements",
        )
    return value


class OwnCode(Section):
    """A function in the project's folder. Without other keys, its name is enough."""

    model_config = ConfigDict(json_schema_extra={"type": ["object", "string"]})

    function: str
    """Module and function, such as `steps.drop_returns` or `shop.cleaning.drop_returns`."""
    timeout: Duration = Field(default="1h", validate_default=True, gt=timedelta(0))
    """Time limit for the function."""
    libraries: tuple[Annotated[str, AfterValidator(_require_pin)], ...] = Field(
        default=(), exclude_if=not_
    )
    """Exact versions that it needs, such as `holidays==0.85`. Others are those of Sluice."""
    files: dict[str, str] = Field(default_factory=dict, exclude_if=not_)
    """Its module and the team's modules that it imports, read when the project file is loaded."""
    digest: str = Field(default="", exclude_if=not_)
    """Digest of the code that it can reach, computed when the project file is loaded."""

    @model_validator(mode="before")
    @classmethod
    def _accept_name(cls, given: Any) -> Any:
        return {"function": given} if isinstance(given, str) else given

    @field_validator("function")
    @classmethod
    def _has_module(cls, value: str) -> str:
        if not re.fullmatch(r"[A-Za-z_]\w*(\.[A-Za-z_]\w*)+", value, re.ASCII):
            raise InvalidValueError(
                "must be a function in a module next to the project file, such as steps.clean",
                code="InvalidFunctionName",
            )
        return value

    @field_validator("files")
    @classmethod
    def _stay_in_folder(cls, value: dict[str, str]) -> dict[str, str]:
        if any({"", ".."} & {*re.split(r"[/\\:]", path)} for path in value):
            raise InvalidValueError("must be paths inside the project", code="InvalidCodePath")
        return value

    @property
    def module(self) -> str:
        """The full name of the module."""
        return self.function.rpartition(".")[0]

    @property
    def name(self) -> str:
        """The name of the function in its module."""
        return self.function.rpartition(".")[2]

    @property
    def label(self) -> str:
        """The function's name as part of a task's name."""
        words = re.sub(r"[^a-z0-9]+", "-", self.name.lower()).strip("-")
        return words[:_LONGEST_NAME].rstrip("-") or "function"

    @property
    def file(self) -> str:
        """The path of the module, relative to the project's folder."""
        stem = self.module.replace(".", "/")
        return f"{stem}/__init__.py" if f"{stem}/__init__.py" in self.files else f"{stem}.py"

    def prune(self) -> Self:
        """Return the code with blank lines instead of its module's unrelated functions.

        A pipeline step gets this form, so it stays cached when another function is edited.
        """
        text = self.files[self.file]
        others = "\n".join(one for path, one in self.files.items() if path != self.file)
        if _FINDS_BY_NAME.search(text):
            return self
        lines, reached = text.split("\n"), f"{self.name} __getattr__ {others}"
        unused = dict[ast.stmt, str]()
        for node in ast.parse(text).body:
            if isinstance(node, ast.FunctionDef) and not node.decorator_list:
                unused[node] = node.name
            elif isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'":
                unused[node] = self.name if node.orelse else ""
            else:
                reached += f" {ast.unparse(node)}"
        while words := set(re.findall(r"\w+", reached)):
            found = [node for node, name in unused.items() if name in words]
            reached = " ".join(map(ast.unparse, found))
            unused = {node: name for node, name in unused.items() if node not in found}
        for node in unused:
            span = slice(node.lineno - 1, node.end_lineno)
            lines[span] = [""] * len(lines[span])
        return self.model_copy(update={"files": self.files | {self.file: _join(lines)}})

    def normalize_files(self) -> dict[str, str]:
        """Return the reachable code without comments and layout, and so with other line numbers."""
        files = sorted(self.prune().files.items())
        # The output of `ast.dump` depends more on the version of Python.
        return {p: ast.unparse(ast.parse(t)) if p.endswith(".py") else t for p, t in files}

    def compute_digest(self) -> str:
        """Return a digest of the normalized files and the libraries."""
        whole = repr((self.function, sorted(self.libraries), self.normalize_files()))
        return f"sha256:{hashlib.sha256(whole.encode()).hexdigest()}"


def _join(lines: list[str]) -> str:
    return "\n".join(lines).rstrip() + "\n"


class OwnStep(OwnCode):
    """A pipeline step: a function that takes a DataFrame and returns a DataFrame."""

    after: Literal["ingest", "split", "evaluate"] = "ingest"
    """Which table it gets: all rows, the training rows, or the hold-out with its predictions."""
    computes: tuple[ColumnName, ...] = Field(default=(), exclude_if=not_)
    """The columns of `schema` that it adds, and the source lacks. Only after `ingest`.

    Steps do not run in serving, so clients must send those that are features.
    """

    @model_validator(mode="after")
    def _computes_first(self) -> Self:
        if self.computes and self.after != "ingest":
            raise InvalidValueError("`computes` requires `after: ingest`", code="ConflictingFields")
        return self


def get_section(values: Any, path: KeyPath) -> Any:
    """Return the part of a project's plain values at a path of `find_own_code`."""
    return reduce(getitem, path, values)


def find_own_code(value: Any, path: KeyPath = ()) -> Iterator[tuple[KeyPath, OwnCode]]:
    """Yield every function that a project or a section names, with its place in the file."""
    if isinstance(value, OwnCode):
        yield path, value
    elif isinstance(value, Section):
        for name, field in type(value).model_fields.items():
            yield from find_own_code(getattr(value, name), (*path, field.alias or name))
    elif isinstance(value, tuple):
        for place, one in enumerate(value):
            yield from find_own_code(one, (*path, place))
