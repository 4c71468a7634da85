"""Values that other programs write for a missing label."""

from pandas._libs.parsers import STR_NA_VALUES
from sluice_base.labels import is_missing_marker


def test_the_missing_values_of_pandas_and_failed_formulas_are_no_classes():
    markers = {*STR_NA_VALUES, "#NV", "#VALUE!", "#REF!", "#DIV/0!", "#NAME?"}
    assert set(filter(is_missing_marker, {*markers, "fish", "#1", "-1"})) == markers
