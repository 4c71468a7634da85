"""The spellings of JSON media types in requests and CloudEvents."""

import pytest
from sluice_ledger.server.errors import HttpError
from sluice_ledger.server.request_body import RECORD_TYPES, parse_body, parse_event

LABEL_TYPE = "dev.sluice.label.v1"
EVENT = {"specversion": "1.0", "type": LABEL_TYPE, "source": "shop", "id": "1", "data": {"a": 1}}


@pytest.mark.parametrize(
    "media", ["application/json; charset=utf-8", "Application/JSON", "application/vnd.a+json ;v=2"]
)
def test_every_json_type_is_accepted(media):
    assert parse_event(EVENT | {"datacontenttype": media}, LABEL_TYPE) == {"a": 1}
    assert not parse_body(RECORD_TYPES[1], media, b'{"records": []}').refused


@pytest.mark.parametrize("media", ["text/plain; a=b/json", "application/json-seq", "json"])
def test_other_types_are_rejected(media):
    with pytest.raises(ValueError, match="datacontenttype"):
        parse_event(EVENT | {"datacontenttype": media}, LABEL_TYPE)
    with pytest.raises(HttpError, match="not supported"):
        parse_body(RECORD_TYPES[1], media, b"{}")
