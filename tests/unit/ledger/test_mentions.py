"""Finding and masking the IDs of subjects in free text."""

import json

import pytest
from sluice_ledger.mentions import Mentions

ANN = "ann@example.com"


@pytest.mark.parametrize(
    ("subject", "text", "result"),
    [
        (ANN, "from <Ann@Example.com>.", "masked"),
        (ANN, "?q=by%20ann%40example.com&x", "masked"),
        (ANN, r"first line\nann@example.com", "masked"),
        (ANN, "jo.ann@example.com", "named"),
        (ANN, "joann@example.com", "absent"),
        ("cust-1842", "„cust-1842“, cust-1842's", "masked"),
        ("cust-1842", "客户cust-1842投诉", "named"),
        ("cust-1842", "cust-1842-b", "named"),
        ("cust-1842", "cust-18420", "absent"),
        ("zoë-1842", "zoe\u0308-1842", "masked"),
        ('zoë"(42)', json.dumps(json.dumps('by zoë"(42)')), "masked"),
        ("7", "wait 7 days", "named"),
        ("7", "customer #007.", "named"),
        ("7", "17 of 70 are above 0.7 or 7.5", "absent"),
        ("rollback", "a rollback", "named"),
    ],
)
def test_only_a_whole_distinctive_id_is_masked(subject, text, result):
    mentions = Mentions([subject])
    masked = mentions.mask(text)
    assert bool(mentions.find(text)) == (result != "absent")
    assert (masked != text, bool(mentions.find(masked))) == (result == "masked", result == "named")
    assert len(mentions.mask(text, keep_bytes=True).encode()) == len(text.encode())
