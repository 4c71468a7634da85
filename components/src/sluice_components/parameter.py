"""Structures as Kubeflow parameters that arrive as they left.

Kubeflow and Argo replace what stands between double braces in any text of a parameter, Kubernetes
`$$` and `$(NAME)`; and the program of a step gets all its parameters in one argument, of which
Linux takes 128 KiB. What holds such a text, or is long, travels as one compressed word; everything
else stays readable.
"""

import base64
import json
import zlib
from typing import Any, Final, TypeVar, cast

Structure = TypeVar("Structure", bound=dict[str, Any] | list[Any])

LONGEST: Final = 8 * 2**10
"""Characters of JSON up to which a structure is left as it is."""
LONGEST_PACKED: Final = 110 * 2**10
"""Characters that a whole project may take in the end; the step `package` gets it."""
_BRACES: Final = "{{"
_REPLACED: Final = (_BRACES, "$$", "$(")
_KEY: Final = "sluice:packed"
_METADATA_NAMES: Final = 100


def pack(value: Structure) -> Structure:
    """The structure, or a structure of the same type that `unpack` makes it from."""
    text = json.dumps(value, separators=(",", ":"))
    if len(text) <= LONGEST and not any(mark in text for mark in _REPLACED):
        return value
    word = base64.urlsafe_b64encode(zlib.compress(text.encode(), 9)).decode()
    packed = {_KEY: word} if isinstance(value, dict) else [_KEY, word]
    return cast("Structure", packed)


def unpack(value: Structure) -> Structure:
    """What was packed; anything else as it is."""
    if isinstance(value, dict):
        word = value.get(_KEY) if len(value) == 1 else None
    else:
        word = value[1] if len(value) == 2 and value[0] == _KEY else None  # noqa: PLR2004 - a pair
    return value if word is None else json.loads(zlib.decompress(base64.urlsafe_b64decode(word)))


def packed_size(value: Structure) -> int:
    """Characters that the structure takes as a parameter."""
    return len(json.dumps(pack(value)))


def shorten_names(names: list[str]) -> list[str]:
    """Names for the metadata of an artifact, which travel as parameters do: the first hundred."""
    rest = len(names) - _METADATA_NAMES
    shown = [name.replace(_BRACES, "{ {") for name in names[:_METADATA_NAMES]]
    return [*shown, f"and {rest} more"] if rest > 0 else shown
