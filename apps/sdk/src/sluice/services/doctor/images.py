"""Parses the image names of a release, and finds Helm values that specify a wrong image."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from sluice_base.version import VERSION

NAME_PREFIX = "sluice-"
"""The prefix of Sluice's image names."""
PULL_ERRORS = frozenset(
    {
        "ErrImagePull",
        "ImagePullBackOff",
        "InvalidImageName",
        "ErrImageNeverPull",
        "ImageInspectError",
    }
)
"""The reasons that the kubelet reports when it cannot pull an image."""
_HOPELESS = re.compile(
    r"not found|denied|unauthorized|forbidden|invalid|manifest unknown|no match for platform"
    r"|no such host|pull policy of Never|ambiguous list",
    re.IGNORECASE,
)


def is_pull_hopeless(message: str) -> bool:
    """Return whether a pull error names a cause that retrying cannot fix, unlike a timeout."""
    return _HOPELESS.search(message) is not None


def parse_image_name(image: str) -> str:
    """Return the last segment of an image's name, without the tag and digest."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def parse_image_tag(image: str) -> str:
    """Return an image's tag, or an empty string if the image is pinned by digest."""
    return "" if "@" in image else image.rpartition("/")[2].partition(":")[2] or "latest"


def find_unpulled(pods: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Yield the images that the Pods cannot pull, as written in their specs."""
    for pod in pods:
        spec, status = pod.get("spec") or {}, pod.get("status") or {}
        containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
        images = {one["name"]: one["image"] for one in containers}
        states = (
            *(status.get("initContainerStatuses") or ()),
            *(status.get("containerStatuses") or ()),
        )
        yield from (images.get(one["name"], "") for one in states if _is_unpulled(one))


def _is_unpulled(state: Mapping[str, Any]) -> bool:
    waiting = (state.get("state") or {}).get("waiting") or {}
    return waiting.get("reason") in PULL_ERRORS


def is_of_another_version(image: str) -> bool:
    """Return whether this is a Sluice image whose tag differs from the current version."""
    return parse_image_name(image).startswith(NAME_PREFIX) and parse_image_tag(image) not in {
        "",
        VERSION,
    }


def build_reset_options(values: str, image: str) -> tuple[str, ...]:
    """Return Helm options that reset the tag under `values` if it is another version's."""
    return ("--set", f"{values}.tag=") if is_of_another_version(image) else ()
