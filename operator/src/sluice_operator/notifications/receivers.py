"""The receivers file, in which an administrator defines where notifications are sent.

The file holds secrets, so no error message quotes its values.
"""

import os
from collections import Counter
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import Field, SecretStr, ValidationError, model_validator
from sluice_core.api.base import ApiModel
from sluice_core.api.scalars import Name
from sluice_core.errors import SpecError
from sluice_core.yaml_loader import load_yaml
from sluice_kube.yaml_keys import RepeatedKeyError

from sluice_operator.notifications.events import EventType

RECEIVERS_VARIABLE = "SLUICE_RECEIVERS_FILE"


class Format(StrEnum):
    """The format of a receiver's request bodies."""

    CLOUD_EVENTS = "CloudEvents"
    SLACK = "Slack"


class SecretValue(ApiModel):
    """A secret that is given inline as a string, or read from a file or environment variable."""

    value: SecretStr | None = None
    file: Path | None = None
    """A relative path starts at the folder of the receivers file."""
    env: Annotated[str, Field(pattern=r"^[A-Z_][A-Z0-9_]*$")] | None = None

    @model_validator(mode="before")
    @classmethod
    def _wrap_string(cls, given: object) -> object:
        if isinstance(given, str):
            return {"value": given}
        if not isinstance(given, dict) or sum(one is not None for one in given.values()) != 1:
            raise ValueError("must be a string, {file: PATH} or {env: NAME}")
        return given

    def read(self, field: str, folder: Path) -> str:
        """Return the current value. It is read for each request, so it can be rotated.

        Raises:
            SpecError: The file is unreadable, or the value is empty.
        """
        if self.file is not None:
            text, source = _read_secret(field, folder / self.file), "its file"
        elif self.env is not None:
            text, source = os.environ.get(self.env, ""), f"the variable {self.env}"
        else:
            text, source = self.value.get_secret_value() if self.value else "", "the value"
        if not text.strip():
            raise SpecError(f"{field}: {source} is empty or not set", code="InvalidReceiver")
        return text.strip()


class Receiver(ApiModel):
    """An HTTP endpoint, and the notifications that it gets."""

    name: Name
    url: SecretValue
    format: Format = Format.CLOUD_EVENTS
    signing_key: SecretValue | None = None
    headers: dict[Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]+$")], SecretValue] = Field(
        default_factory=dict
    )
    events: tuple[EventType, ...] = tuple(EventType)
    namespaces: tuple[Name, ...] | None = None
    """The namespaces whose deployments may notify this receiver. If unset, all may."""
    opt_in: bool = False
    """Whether only deployments that list the receiver in `spec.notifications` notify it."""

    @model_validator(mode="after")
    def _require_key(self) -> Self:
        if self.format is Format.CLOUD_EVENTS and self.signing_key is None:
            raise ValueError(
                "signingKey is required for the format CloudEvents; create one with"
                " `echo whsec_$(openssl rand -base64 32)`"
            )
        return self

    def allows(self, namespace: str) -> bool:
        """Return whether deployments in the namespace may notify this receiver."""
        return self.namespaces is None or namespace in self.namespaces


class _Document(ApiModel):
    receivers: tuple[Receiver, ...] = Field(default=(), max_length=200)

    @model_validator(mode="after")
    def _check_names(self) -> Self:
        for name, count in Counter(one.name for one in self.receivers).items():
            if count > 1:
                raise ValueError(f"the name {name} is used {count} times; names must be unique")
        return self


@dataclass(frozen=True, slots=True)
class ReceiversFile:
    """The location of a receivers file."""

    path: Path
    is_optional: bool = False
    """Whether a missing file means that there are no receivers."""

    def read(self) -> str:
        """Return the file's text.

        Raises:
            SpecError: The file is unreadable.
        """
        try:
            return self.path.read_text(encoding="utf-8")
        except (OSError, UnicodeDecodeError) as error:
            if self.is_optional and isinstance(error, FileNotFoundError):
                return ""
            raise SpecError(
                f"{self.path}: cannot read the receivers file: {_describe_read_error(error)}",
                code="UnreadableFile",
            ) from None

    def parse(self, text: str) -> dict[str, Receiver]:
        """Return the receivers in the file's text, by name.

        Raises:
            SpecError: The text is invalid.
        """
        try:
            document = _Document.model_validate(load_yaml(text) or {})
        except ValidationError as invalid:
            problem = _describe_field_error(invalid.errors()[0])
        except Exception as error:  # noqa: BLE001 - PyYAML raises many types, and quotes the text
            mark = getattr(error, "problem_mark", None)
            where = f" in line {mark.line + 1}, column {mark.column + 1}" if mark else ""
            cause = f": the key {error.advice}" if isinstance(error, RepeatedKeyError) else ""
            problem = f"invalid YAML{where}{cause}"
        else:
            return {one.name: one for one in document.receivers}
        raise SpecError(f"{self.path}: {problem}", code="InvalidReceiversFile")


def _describe_field_error(error: Any) -> str:
    path = "".join(map(_format_key, error["loc"])).removeprefix(".")
    advice = {
        "extra_forbidden": "unknown field",
        "missing": "required field is missing; add it",
        "model_type": "must be an object such as {FIELD: VALUE}",
        "tuple_type": "must be a list, such as [a, b]",
    }
    problem = advice.get(error["type"], error["msg"].removeprefix("Value error, "))
    return f"{path}: {problem}" if path else problem


def _format_key(key: str | int) -> str:
    """Format one part of a field's path. A YAML mistake can turn a secret into a key."""
    if isinstance(key, int):
        return f"[{key}]"
    return f".{key}" if key.replace("-", "").isalpha() else ".…"


def _read_secret(field: str, path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except (OSError, ValueError) as error:
        raise SpecError(
            f"{field}: cannot read its file: {_describe_read_error(error)}", code="InvalidReceiver"
        ) from None


def _describe_read_error(error: Exception) -> str:
    return getattr(error, "strerror", None) or "not valid UTF-8"
