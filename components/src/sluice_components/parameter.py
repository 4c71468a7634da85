"""Packs structures so that they survive as Kubeflow parameters unchanged.

Kubeflow and Argo substitute `{{...}}` in any parameter text, and Kubernetes substitutes `$$` and
`$(NAME)`. A step also receives all parameters in one argument, which Linux limits to 128 KiB. A
structure that is long or contains such text is therefore compressed and base64-encoded. Others stay
readable.
"""

import base64
import json
import re
import zlib
from typing import Any, Final, TypeVar, cast

Structure = TypeVar("Structure", bound=dict[str, Any] | list[Any])

LONGEST: Final = 8 * 2**10
"""The maximum JSON length of a structure that is left unpacked."""
LONGEST_PACKED: Final = 110 * 2**10
"""The maximum packed length of a whole project, which the `package` step receives."""
_BRACES: Final = "{{"
_REPLACED: Final = (_BRACES, "$$", "$(")
_EXACT_INTEGER: Final = re.compile(r'"version":[0-9]|[:,\[]-?[0-9]{16,}[,\]}]')
"""A table version or a long integer. Parameters turn numbers into floats, which would change it."""
_KEY: Final = "sluice:packed"
_METADATA_NAMES: Final = 100


def pack(value: Structure) -> Structure:
    """Return the structure, packed into one of the same type if necessary. See `unpack`."""
    text = json.dumps(value, separators=(",", ":"))
    is_altered = any(mark in text for mark in _REPLACED) or _EXACT_INTEGER.search(text)
    if len(text) <= LONGEST and not is_altered:
        return value
    word = base64.urlsafe_b64encode(zlib.compress(text.encode(), 9)).decode()
    packed = {_KEY: word} if isinstance(value, dict) else [_KEY, word]
    return cast("Structure", packed)


def unpack(value: Structure) -> Structure:
    """Reverse `pack`. A structure that was not packed is returned unchanged."""
    if isinstance(value, dict):
        word = value.get(_KEY) if len(value) == 1 else None
    else:
        word = value[1] if len(value) == 2 and value[0] == _KEY else None  # noqa: PLR2004 - a pair
    return value if word is None else json.loads(zlib.decompress(base64.urlsafe_b64decode(word)))


def read_metadata(artifact: Any) -> dict[str, Any]:
    """Return the metadata of an input artifact as the earlier step wrote it.

    Unlike local runs, Kubeflow's backend passes on a dict as `{"struct": ...}` and a list as
    `{"list": ...}`. Source: backend/src/v2/metadata/converter.go, `StructValueToMLMDValue`
    """
    return {key: _unwrap(value) for key, value in artifact.metadata.items()}


def _unwrap(value: Any) -> Any:
    match value:
        case {"struct": dict(inner)} | {"list": list(inner)} if len(value) == 1:
            return inner
        case _:
            return value


def packed_size(value: Structure) -> int:
    """Return the length of the structure as a parameter, in characters."""
    return len(json.dumps(pack(value)))


def shorten_names(names: list[str]) -> list[str]:
    """Return the first 100 names, escaped because artifact metadata is passed as parameters."""
    rest = len(names) - _METADATA_NAMES
    shown = [name.replace(_BRACES, "{ {") for name in names[:_METADATA_NAMES]]
    return [*shown, f"and {rest} more"] if rest > 0 else shown
