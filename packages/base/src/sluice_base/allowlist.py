"""Matches URLs and image references against lists of what is allowed."""

import re
from collections.abc import Iterable
from urllib.parse import urlsplit

_NAME = r"([A-Za-z0-9_-]+\.)*"
HOST_ENTRY = (
    rf"^(https?://)?({_NAME}[A-Za-z0-9_-]+\.?|\*\.{_NAME}[A-Za-z][A-Za-z0-9_-]*\.?|\[[0-9A-Fa-f:]+\])"
    r"(:[0-9]{1,5}|:\*)?$"
)
"""`[SCHEME://]HOST[:PORT]`. A wildcard's last label starts with a letter, so it matches no IP."""
_REGISTRY = r"(([a-z0-9-]+(\.[a-z0-9-]+)+|localhost)(:[0-9]+)?|[a-z0-9-]+:[0-9]+)"
IMAGE_ENTRY = rf"^{_REGISTRY}(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)*$"
"""`REGISTRY[/PATH]`. Source: the grammar of github.com/distribution/reference."""
_DEFAULT_PORTS = {"http": 80, "https": 443}
_DOCKER_HUB = "docker.io"


def format_host(url: str) -> str:
    """Return the narrowest entry that allows a URL."""
    return "/".join(url.split("/")[:3]).lower()


def is_url_listed(url: str, entries: Iterable[str]) -> bool:
    """Return whether an entry allows a URL. Anything malformed matches nothing.

    An entry without a port allows the scheme's default port. A trailing dot must match too, because
    `fraud.shop` is a Service in a cluster, whereas `fraud.shop.` is on the internet.
    """
    try:
        parts = urlsplit(url)
        default = _DEFAULT_PORTS[parts.scheme]
        port = default if parts.port is None else parts.port
    except (KeyError, ValueError):
        return False
    wanted = re.fullmatch(HOST_ENTRY, parts.netloc.lower())
    if wanted is None:
        return False
    host = wanted[2]
    return any(
        one[1] in {None, f"{parts.scheme}://"}
        and (host.endswith(one[2][1:]) if one[2].startswith("*") else host == one[2])
        and (one[5] or f":{default}") in {":*", f":{port}"}
        for entry in entries
        if (one := re.fullmatch(HOST_ENTRY, entry.lower()))
    )


def qualify_image(image: str) -> str:
    """Return a reference with its registry and without its tag, which a digest overrides."""
    name, at, digest = image.partition("@")
    name = re.sub(r":[^/:]*$", "", name)
    registry, _, path = name.partition("/")
    if not (path and re.search(r"[.:A-Z]|^localhost$", registry)):
        registry, path = _DOCKER_HUB, name
    if registry.lower() in {_DOCKER_HUB, f"index.{_DOCKER_HUB}"}:
        registry, path = _DOCKER_HUB, path if "/" in path else f"library/{path}"
    return f"{registry.lower()}/{path}{at}{digest}"


def is_image_listed(image: str, entries: Iterable[str]) -> bool:
    """Return whether an entry is the image's registry, its repository, or a path in between."""
    name = qualify_image(image).partition("@")[0]
    is_valid = re.fullmatch(IMAGE_ENTRY, name) is not None
    return is_valid and any(f"{name}/".startswith(f"{entry}/") for entry in entries)
