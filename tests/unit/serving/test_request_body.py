"""The error for a body that is not JSON names the likely cause."""

import pytest
from sluice_serving.request_body import InvalidBodyError, parse_body


@pytest.mark.parametrize(
    ("body", "hint"),
    [
        (b'{"a": 1}\n{"a": 2}\n', "JSON Lines"),
        ('{"a": "é"}\r\n{"a": 2}\r\n'.encode(), "JSON Lines"),
        (b'{"inputs": []}\n\0\0\0', "binary tensors"),
        (b'[{"a": 1}\n{"a": 2}]', "send JSON"),
    ],
)
def test_the_hint_depends_on_what_follows_the_first_object(body, hint):
    with pytest.raises(InvalidBodyError, match=hint):
        parse_body(body, {})
