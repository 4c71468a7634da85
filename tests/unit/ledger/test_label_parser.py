"""Parsing label strings into classes."""

import pyarrow as pa
import pytest
from sluice_base.labels import FALSE, TRUE
from sluice_components.table.convert import convert_column
from sluice_ledger.label_parser import (
    LabelParser,
    labels_agree,
    may_be_predicted,
    refusal_reason,
)
from sluice_package.schema import ColumnType
from support.messages import assert_message

TRUTHS = LabelParser(("0", "1"), are_texts=False)
COUNTS = LabelParser(("1", "2", "10"), are_texts=False)
WORDS = LabelParser(("no", "yes", "1", "1.0"), are_texts=True)
NUMBERS = LabelParser((), are_texts=False)


@pytest.mark.parametrize(
    "label", ["1", "1.0", " 1", "1,0", "+1", "1e0", "True", "TRUE", "yes", "Ja", "WAHR"]
)
def test_all_spellings_of_the_positive_class_map_to_it(label):
    assert TRUTHS.find_class(label) == "1"


@pytest.mark.parametrize("label", ["0", "-0.0", "no", "False", "N", "nein ", "FAUX"])
def test_all_spellings_of_the_negative_class_map_to_it(label):
    assert TRUTHS.find_class(label) == "0"


@pytest.mark.parametrize("label", ["2", "left", "", "nan", "1.5", "01x", "¹", "oui"])
def test_an_unknown_label_maps_to_no_class(label):
    assert TRUTHS.find_class(label) is None


def test_numeric_classes_are_not_booleans():
    found = [COUNTS.find_class(label) for label in ("10.0", " 2", "yes", "3", "1,000")]
    assert found == ["10", "2", None, None, None]


def test_string_classes_must_match_letter_for_letter():
    found = [WORDS.find_class(label) for label in ("yes", " yes ", "1", "1.0", "Yes", "true", "2")]
    assert found == ["yes", "yes", "1", "1.0", None, None, None]


def test_a_class_name_with_its_own_whitespace_is_a_distinct_class():
    parser = LabelParser((" a", "a"), are_texts=True)
    assert [parser.find_class(label) for label in (" a", "a", "a ")] == [" a", "a", "a"]


@pytest.mark.parametrize(
    ("prediction", "label", "same"),
    [
        ("12.5", "12.50", True),
        ("12.5", "12,5", True),
        ("1234", "1,234", False),
        ("1e-07", "0.0000001", True),
        ("12345678901234567890", "12345678901234567891", False),
        ("3", "drei", False),
    ],
)
def test_a_numeric_label_matches_an_equal_number(prediction, label, same):
    assert NUMBERS.is_right(prediction, label) is same


def test_a_huge_exponent_is_cheap_to_parse():
    assert not NUMBERS.is_right("1", "1e999999")
    assert NUMBERS.find_class("1e9999999") is None


@pytest.mark.parametrize(
    ("words", "label", "may"),
    [
        ({"yes", "no"}, "Yes", False),
        ({"yes", "no", None}, "Yes", True),
        (set(), "Yes", True),
        ({"0", "1"}, "Yes", True),
        ({"0", "1"}, "left", False),
        ({"0.5", "1.25"}, "7", True),
    ],
)
def test_a_label_is_checked_against_the_known_predictions(words, label, may):
    assert may_be_predicted(label, words) is may


@pytest.mark.parametrize(
    ("prediction", "label", "same"),
    [
        ("1", "1.0", True),
        ("0", "False", True),
        ("1", "no", False),
        ("2", "yes", False),
        ("y", "t", False),
        ("yes", "yes ", True),
        ("yes", "1", False),
        ("a", "A", False),
    ],
)
def test_without_known_classes_the_prediction_determines_the_parsing(prediction, label, same):
    assert NUMBERS.is_right(prediction, label) is same


def test_a_rejection_lists_the_classes_up_to_a_limit():
    assert_message(refusal_reason("left", [TRUTHS]), "'left'", "0, 1")
    many = LabelParser(tuple(map(str, range(1_000))), are_texts=False)
    assert_message(refusal_reason("left", [many]), "18, 19", 980)
    assert_message(refusal_reason("left", [NUMBERS]), "'left'")


def test_a_class_of_either_revision_is_a_valid_label():
    later = LabelParser(("0", "1", "2"), are_texts=False)
    assert refusal_reason("2", [TRUTHS, later]) == ""
    assert refusal_reason("3", [TRUTHS, later]) == ""
    assert_message(refusal_reason("left", [TRUTHS, later]), "'left'", "0, 1, 2")


def test_no_label_is_rejected_for_a_prediction_with_unknown_classes():
    assert refusal_reason("left", [TRUTHS, None]) == refusal_reason("left", []) == ""


def test_two_spellings_of_one_label_do_not_conflict():
    assert labels_agree("yes", "1", [TRUTHS])
    assert labels_agree("1.0", "1", [])
    assert not labels_agree("1.0", "1", [WORDS])


def test_boolean_spellings_match_those_of_ingestion():
    words = sorted(TRUE | FALSE)
    column = pa.chunked_array([pa.array([*words, "?"])])
    read = convert_column(column, ColumnType.BOOLEAN, "column").values.to_pylist()
    assert read == [*(word in TRUE for word in words), None]
