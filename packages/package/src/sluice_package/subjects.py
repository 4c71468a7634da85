"""The column that identifies the person whom a row is about."""

import re
from typing import Any, Final, NamedTuple

from sluice_package.package import ModelPackage
from sluice_package.portable.spelling import Spelling, find_spelling
from sluice_package.schema import ColumnType

_MAX_WIDTH: Final = 20
_INTEGER: Final = re.compile(r"(?:\+|(-))?0*(\d+?)(?:\.0*)?")


class SubjectColumn(NamedTuple):
    """The `subject` of a project."""

    name: str
    is_integer: bool = False
    width: int = 0
    """The length to which codes such as 0007 are padded with zeros."""


def find_subject_column(package: ModelPackage) -> SubjectColumn | None:
    """Return the `subject` of the project that trained a model, if it has one."""
    recorded = package.lineage.get("parameters")
    project: dict[str, Any] = recorded.get("values", {}) if isinstance(recorded, dict) else {}
    if not (name := project.get("subject")):
        return None
    types = {one["name"]: one["type"] for one in project.get("schema", ())}
    spelling = find_spelling(package.spellings, name) or Spelling()
    return SubjectColumn(name, types.get(name) == ColumnType.INTEGER, spelling.width)


def spell_subject(text: str, *, is_integer: bool, width: int = 0) -> str:
    """Return a subject as its column has it after conversion."""
    text = text.strip()
    number = _INTEGER.fullmatch(text) if is_integer else None
    return f"{number[1] or ''}{number[2]}" if number else text.zfill(width * text.isdecimal())


def list_paddings(text: str) -> list[str]:
    """Return the codes that differ from a text only in leading zeros, such as 7 and 07 for 007."""
    plain = text.lstrip("0") or "0"
    codes = map(plain.zfill, range(len(plain), _MAX_WIDTH + 1)) if text.isdecimal() else ()
    return [one for one in codes if one != text]
