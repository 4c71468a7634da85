"""The kinds of change whose impact can be traced."""

from enum import StrEnum


class ChangeKind(StrEnum):
    """The kind of object that changes."""

    FILE = "file"
    COLUMN = "column"
    STEP = "step"
    PACKAGE = "package"
