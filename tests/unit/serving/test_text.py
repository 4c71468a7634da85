"""Escaping of client text for logs, messages and headers."""

import pytest
from h11 import Response
from sluice_serving.text import encode_header


@pytest.mark.parametrize("text", [" order 7 ", " ", "order 7", "ордер 7", "7\u2028"])
def test_any_text_becomes_a_valid_http_header(text):
    name, value = b"ce-id", encode_header(text).encode()
    assert Response(status_code=200, headers=[(name, value)]).headers[0] == (name, value)
