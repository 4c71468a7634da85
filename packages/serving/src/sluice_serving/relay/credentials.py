"""Reads the files of the Secret with which the relay authenticates to its server."""

from dataclasses import dataclass, field
from pathlib import Path

from sluice_base.allowlist import format_host, is_url_listed
from sluice_base.relay_secret import AUTHORITY, HEADER_RULE, HEADERS, HOSTS, TOKEN, parse_headers

from sluice_serving.errors import SettingsError


@dataclass(frozen=True, slots=True, repr=False)
class Credentials:
    """Headers that replace the caller's, and the only certificates to trust, if there are any."""

    headers: dict[bytes, bytes] = field(default_factory=dict)
    authority: str = ""

    def occur_in(self, text: bytes) -> bool:
        """Return whether a text repeats the value of a header, with or without its scheme."""
        return any(value.split()[-1] in text for value in self.headers.values())


def read_credentials(folder: Path, url: str) -> Credentials:
    """Read a Secret that has a file for each key.

    Raises:
        SettingsError: It is not marked for this URL, or is invalid. No value is quoted.
    """
    hosts, token, lines, authority = (
        _read_key(folder, key) for key in (HOSTS, TOKEN, HEADERS, AUTHORITY)
    )
    if not is_url_listed(url, hosts.replace(",", " ").split()):
        raise _refuse(folder, f"is missing, or its key {HOSTS} does not list {format_host(url)}")
    if not (token or lines or authority):
        raise _refuse(folder, f"has none of the keys {TOKEN}, {HEADERS} and {AUTHORITY}")
    if (headers := parse_headers(token, lines)) is None:
        raise _refuse(folder, f"has an invalid header; {HEADER_RULE}")
    return Credentials({name.encode(): one.encode() for name, one in headers.items()}, authority)


def _read_key(folder: Path, key: str) -> str:
    try:
        return (folder / key).read_text(encoding="utf-8-sig", errors="replace").strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise _refuse(folder, f"has the unreadable key {key}: {error.strerror}") from None


def _refuse(folder: Path, problem: str) -> SettingsError:
    return SettingsError(f"the Secret {folder.name} {problem}", code="InvalidRelaySecret")
