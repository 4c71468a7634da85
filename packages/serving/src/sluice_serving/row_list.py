"""Finds the list with an item for each row in a large JSON body, without parsing the body."""

import re
from collections.abc import Collection
from contextlib import suppress
from typing import Final, NamedTuple

import orjson

HEAD_BYTES: Final = 4096
"""A list that starts later is counted only after parsing."""
_STRING: Final = rb'"(?:[^"\\]++|\\.)*+"'
_TOKEN: Final = re.compile(
    rb"(?P<key>%b)\s*+:|%b?|(?P<open>[\[{])|(?P<close>[\]}])" % (_STRING, _STRING)
)
_TENSOR_NAME: Final = re.compile(rb'"name"\s*+:\s*+("[^"]{0,1024}+")')
_ENVELOPE: Final = rb'{"(?:dataframe_records|instances|inputs)"'
_ROWS: Final = re.compile(rb'(?:%b|{"dataframe_split"{"(?:data|index)")?\[' % _ENVELOPE)
_COLUMN: Final = re.compile(rb"%b\[?{(%b)\[" % (_ENVELOPE, _STRING))
_TENSOR_DATA: Final = b'{"inputs"[{"data"['


class Container(NamedTuple):
    """A list or an object."""

    path: bytes
    """The keys and opening brackets that lead into it, such as `{"instances"[`."""
    start: int
    """The position of its opening bracket."""
    depth: int


def find_row_list(text: bytes, inputs: Collection[str]) -> Container | None:
    """Return the first long list of rows, or of the values of one of the model's inputs."""
    containers = _list_open_containers(text)
    for one in reversed(containers):
        if one.path == _TENSOR_DATA:
            name = _TENSOR_NAME.search(text, containers[one.depth - 2].start)
        else:
            name = _COLUMN.fullmatch(one.path)
        with suppress(orjson.JSONDecodeError):
            if _ROWS.fullmatch(one.path) or (name and orjson.loads(name[1]) in inputs):
                return one
    return None


def _list_open_containers(text: bytes) -> list[Container]:
    """Return the containers that are open at `HEAD_BYTES`, outermost first."""
    containers: list[Container] = []
    key = b""
    for token in _TOKEN.finditer(text, 0, HEAD_BYTES):
        if token["open"]:
            path = (containers[-1].path if containers else b"") + key + token["open"]
            containers.append(Container(path, token.start(), len(containers) + 1))
        elif token["close"]:
            del containers[-1:]
        key = token["key"] or b""
    return containers
