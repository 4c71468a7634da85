"""Displayed text contains no passwords and no terminal control characters."""

import pytest
from sluice_base.masking import hide_passwords
from sluice_core.text import escape_controls, to_one_line, truncate_bytes


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("at http://ann:Tide@host:1/x it fails", "at http://***@host:1/x it fails"),
        ("ann:Ti/de#4@host", "***@host"),
        ("https://ann:Ti/de#4@host/x", "https://***@host/x"),
        ("'https://token@host' said no", "'https://***@host' said no"),
        ("http://host:9090/a?token=Tide&x=1", "http://host:9090/a?token=***&x=1"),
        ("s3://bucket/model@v2", "s3://bucket/model@v2"),
        ("http://host:9090/model@v2", "http://host:9090/model@v2"),
        (
            "models:/churn@champion, by ann@example.org",
            "models:/churn@champion, by ann@example.org",
        ),
    ],
)
def test_only_the_credentials_of_urls_are_hidden(written, shown):
    assert hide_passwords(written) == shown


def test_control_characters_are_escaped_and_other_text_is_unchanged():
    assert (
        escape_controls("a\x1b[2J\u202eb\x9bc\x00\n\tд é") == "a\\x1b[2J\\u202eb\\x9bc\\x00\n\tд é"
    )
    assert to_one_line("one\r\nINFO two") == "one\\r\\nINFO two"


@pytest.mark.parametrize("letter", ["a", "ж", "値", "😀"])
def test_text_is_truncated_by_bytes_at_a_character_boundary(letter):
    clipped = truncate_bytes(letter * 1024, 1024)
    assert 1020 <= len(clipped.encode()) <= 1024
    assert truncate_bytes(letter, 1024) == letter
