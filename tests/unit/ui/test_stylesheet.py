"""The stylesheet of the console and the reports."""

from sluice_ui.environment import read_stylesheet


def test_every_block_is_closed():
    """A browser reports no error for an unclosed `@media`, and limits all later rules to it."""
    text = read_stylesheet()
    assert text.count("{") == text.count("}")
