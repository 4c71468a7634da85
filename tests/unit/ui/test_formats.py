"""The durations that pages show."""

import pytest
from sluice_ui.formats import format_span


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (1, "1 second"),
        (119, "119 seconds"),
        (120, "2 minutes"),
        (7199, "119 minutes"),
        (7200, "2 hours"),
        (172_799, "47 hours"),
        (172_800, "2 days"),
    ],
)
def test_a_span_uses_the_largest_unit_of_which_it_has_two(seconds, text):
    assert format_span(seconds) == text
