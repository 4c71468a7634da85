"""URIs of the model registry."""

from dataclasses import dataclass
from urllib.parse import unquote, urlsplit

from sluice_operator.types import REGISTRY_PREFIX


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredModel:
    """What a registry URI names: a version, or an alias that stands for one."""

    name: str
    version: str = ""
    alias: str = ""


def parse_alias(uri: str) -> RegisteredModel | None:
    """The parts of `models:/NAME@ALIAS`; None for any other URI."""
    path = uri.removeprefix(REGISTRY_PREFIX)
    name, _, alias = path.partition("@")
    if path != uri and name and alias and "/" not in path:
        return RegisteredModel(name=name, alias=alias)
    return None


def parse_version(uri: str) -> RegisteredModel | None:
    """The parts of `models:/NAME/VERSION`; None for any other URI."""
    path = uri.removeprefix(REGISTRY_PREFIX)
    name, _, version = path.partition("/")
    if path != uri and name and "@" not in name and version.isdecimal():
        return RegisteredModel(name=name, version=version)
    return None


def format_version(name: str, version: str) -> str:
    """The URI of a version."""
    return f"{REGISTRY_PREFIX}{name}/{version}"


def to_seldon_uri(uri: str) -> str:
    """A URI as rclone reads it: a local folder is a bare path, object stores are as they are."""
    parts = urlsplit(uri)
    return unquote(parts.path) if parts.scheme == "file" else uri
