"""Parses a long list of custom objects while the API server is still sending it."""

from collections.abc import Callable, Iterable
from typing import Final

import orjson

from sluice_kube.interface import Plain
from sluice_kube.resources import Kind, Object

_ITEMS: Final = b'"items":['


class ListReader:
    """Takes complete objects out of one list response as it arrives, which saves time and memory.

    It looks for the text with which the API server starts a custom object. A match inside an object
    leaves brackets open and fails to parse. After that, or without a match, it only joins blocks.
    """

    def __init__(self, kind: Kind, convert: Callable[[Plain], Object]) -> None:
        self.objects: list[Object] = []
        """The first objects of the list, converted."""
        self._convert = convert
        self._next = f',{{"apiVersion":"{kind.api_version}","kind":"{kind.kind}",'.encode()

    def read(self, blocks: Iterable[bytes]) -> bytes:
        """Fill `objects`, and return the response without them."""
        text, remaining = bytearray(), iter(blocks)
        for block in remaining:
            text += block
            end = text.rfind(self._next, -len(block))
            if end >= 0 and not self._take_objects(text, end):
                break
        return b"".join((text, *remaining))

    def _take_objects(self, text: bytearray, end: int) -> bool:
        """Remove the items before the comma at `end`. Return False if it is not between items."""
        try:
            start = text.index(_ITEMS, 0, end) + len(_ITEMS)
            items = orjson.loads(b"[" + text[start:end] + b"]")
        except ValueError:
            return False
        self.objects.extend(map(self._convert, items))
        del text[start : end + 1]
        return True
