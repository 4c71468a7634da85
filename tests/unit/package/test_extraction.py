"""Predictions and rows are found in the bodies that common model servers use."""

import math

import pytest
from sluice_package.extraction import (
    InvalidExpressionError,
    PredictionReader,
    UnreadableBodyError,
    count_rows,
    guess_row_counts,
    read_rows,
)

CLASS = {"prediction": "@", "classes": ["0", "1"]}
SCORE = {"score": "@", "classes": ["no", "yes"]}
THREE = {"score": "@", "classes": ["a", "b", "c"]}
TEXT = {"prediction": "[].label", "confidence": "[].score", "classes": ["NEG", "POS"]}
BOTH = {"prediction": "y", "score": "p", "classes": ["0", "1"]}
RANKED = [{"label": "yes", "score": 0.75}, {"label": "no", "score": 0.25}]
ZERO_SHOT = {"labels": ["yes", "no"], "scores": [0.75, 0.25]}
COLUMNS = {"a": [1, 3], "b": [2, 4]}


@pytest.mark.parametrize(
    ("response", "document", "rows", "predictions", "confidences"),
    [
        (CLASS, [1, 1.0, "1", "1.0", True, "True", [[1]]], (), ["1"] * 7, None),
        (CLASS, 0, {1}, ["0"], None),
        (CLASS, [], {0}, [], None),
        (CLASS | {"classes": ["False", "True"]}, [False, "true"], (), ["0", "1"], None),
        (CLASS | {"classes": ["01", "1"]}, ["01", "1"], (), ["01", "1"], None),
        ({"prediction": "@"}, [[2], ["2.5"]], {2}, [2.0, 2.5], None),
        (SCORE, [0.25, 0.75], {2}, ["no", "yes"], [0.75, 0.75]),
        (SCORE, [0.25, 0.75], {1}, ["yes"], [0.75]),
        (SCORE, {"shape": [1, 2], "data": [0.25, 0.75]}, (), ["yes"], [0.75]),
        (SCORE, {"yes": 0.25, "no": 0.75}, (), ["no"], [0.75]),
        (SCORE, [[1.0000001]], (), ["yes"], [1.0]),
        (SCORE | {"threshold": "0.25"}, 0.25, (), ["yes"], [0.25]),
        (SCORE | {"threshold": "0.7"}, 0.699999988079071, (), ["yes"], [0.699999988079071]),
        (SCORE | {"threshold": "0.1"}, 0.0999755859375, (), ["yes"], [0.0999755859375]),
        (SCORE | {"positive": "no"}, 0.75, (), ["no"], [0.75]),
        (THREE, [0.2, 0.3, 0.5, 0.6, 0.3, 0.1], (), ["c", "a"], [0.5, 0.6]),
        (SCORE | {"score": "[*][*].score"}, [RANKED, RANKED[::-1]], {2}, ["yes"] * 2, [0.75] * 2),
        (SCORE | {"score": "[*].score"}, RANKED, {1}, ["yes"], [0.75]),
        (SCORE | {"score": "scores"}, ZERO_SHOT, {1}, ["yes"], [0.75]),
        (SCORE | {"score": "scores"}, ZERO_SHOT, {2}, ["yes", "no"], [0.75] * 2),
        (SCORE | {"score": "score"}, {"label": "no", "score": [0.75, 0.25]}, {1}, ["no"], [0.75]),
        (SCORE, [[["yes", 0.75], ["no", 0.25]]], {1}, ["yes"], [0.75]),
        ({"prediction": "[*].y | [0]"}, [{}, {"y": 2}], {1}, [2.0], None),
        (TEXT, [{"label": "NEG", "score": 0.9}], {1}, ["NEG"], [0.9]),
        (BOTH, {"y": 0, "p": 0.75}, (), ["0"], [0.25]),
    ],
)
def test_predictions_are_read(response, document, rows, predictions, confidences):
    found = PredictionReader(response).read(document, rows)
    assert (found.predictions, found.confidences) == (predictions, confidences)


@pytest.mark.parametrize(
    ("response", "document", "rows", "code"),
    [
        (BOTH, {"error": "busy"}, (), "NothingSelected"),
        (CLASS, [], (), "NothingSelected"),
        ({"prediction": "abs(@)"}, "text", (), "NothingSelected"),
        ({"prediction": "[*].y"}, [{}], (), "NothingSelected"),
        ({"prediction": "a.b[*].y"}, {"a": {"b": [{"y": None}, {"y": 2}]}}, (), "InvalidAmount"),
        (CLASS, [1], {2}, "WrongPredictionCount"),
        (BOTH, {"y": [0, 1], "p": [0.5]}, (), "WrongPredictionCount"),
        *((CLASS, [one], (), "UnlistedClass") for one in (2, None, math.nan, {}, [0, 1])),
        *(({"prediction": "@"}, one, (), "InvalidAmount") for one in ("inf", True, 10**400)),
        *((SCORE, [one], (), "InvalidScore") for one in (-2.1, math.nan, None, [0.9, 0.9])),
        (THREE, [0.5, 0.5], (), "InvalidScore"),
    ],
)
def test_unreadable_response_is_reported_with_its_cause(response, document, rows, code):
    with pytest.raises(UnreadableBodyError) as raised:
        PredictionReader(response).read(document, rows)
    assert raised.value.code == code


@pytest.mark.parametrize(
    "response",
    [{}, {"prediction": "a["}, {"prediction": "a[:1].argmax(@)"}, {"score": "p"}],
)
def test_invalid_description_is_refused_before_any_response(response):
    with pytest.raises(InvalidExpressionError):
        PredictionReader(response)


@pytest.mark.parametrize(
    "found",
    [
        COLUMNS,
        [[1, 2], [3, 4]],
        [1, 2, 3, 4],
        {"columns": ["b", "a"], "data": [[2, 1], [4, 3]]},
        [{"name": "x", "shape": [2, 2], "data": [1, 2, 3, 4]}],
        {"name": "x", "shape": [-1, 2], "data": [1, 2, 3, 4]},
        [{"name": name, "shape": [2, 1], "data": data} for name, data in COLUMNS.items()],
    ],
)
def test_each_form_of_a_table_has_the_same_columns(found):
    assert (count_rows(found, 2), read_rows(found, ["a", "b"])) == (2, COLUMNS)


def test_an_object_and_a_text_are_one_row():
    assert (count_rows({"a": 1}), read_rows({"a": 1}, ["a"])) == (1, [{"a": 1}])
    assert (count_rows("good"), read_rows("good", ["text"])) == (1, {"text": ["good"]})


def test_rows_of_another_width_are_unreadable():
    with pytest.raises(UnreadableBodyError):
        read_rows([[1, 2], [3]], ["a", "b"])


@pytest.mark.parametrize(
    ("request_body", "counts"),
    [
        ({"a": 1}, {1}),
        ({"examples": [{"a": 1}] * 2}, {2}),
        ({"instances": [[1, 2, 3]] * 2}, {2}),
        ({"inputs": [{"shape": [2, 3], "data": [0] * 6}]}, {2}),
        ({"batch": {"texts": ["a", "b", "c"]}}, {1, 3}),
    ],
)
def test_row_counts_are_guessed_without_an_expression(request_body, counts):
    assert guess_row_counts(request_body) == counts


@pytest.mark.parametrize("text", ["jane@example.com", "Jane Doe", "C-102938", "LABEL_1"])
def test_cause_quotes_only_text_that_looks_like_a_class_or_a_field(text):
    for document in ({"y": text}, {text: 1}):
        with pytest.raises(UnreadableBodyError) as raised:
            PredictionReader(BOTH).read(document)
        assert (text in str(raised.value)) == (text == "LABEL_1")


def as_objects(row):
    return [{"rank": n, "kind": name, "p": share} for n, (name, share) in enumerate(row)]


def as_lists(row):
    return {"top_classes": [name for name, _ in row], "p": [share for _, share in row]}


def as_columns(rows):
    return {key: [as_lists(one)[key] for one in rows] for key in ("top_classes", "p")}


def as_tensors(rows):
    return [
        {"name": key, "shape": [len(rows), 2], "data": [one for row in column for one in row]}
        for key, column in as_columns(rows).items()
    ]


RANKINGS = {
    "[*][*].p": lambda rows: list(map(as_objects, rows)),
    "[][].p": lambda rows: list(map(as_objects, rows)),
    "[*][0].p": lambda rows: list(map(as_objects, rows)),
    "map(&all[*].p, @)": lambda rows: [{"all": as_objects(one)} for one in rows],
    "[*][*].q": lambda rows: [[{"of": {"id": k}, "q": v} for k, v in one] for one in rows],
    "[*][*][1]": lambda rows: [[[str(k), v] for k, v in one] for one in rows],
    "[*].values(@)": lambda rows: [{str(k): v for k, v in one} for one in rows],
    "[*].p": lambda rows: list(map(as_lists, rows)),
    "[*].p[-1]": lambda rows: list(map(as_lists, rows)),
    "p || other": as_columns,
    "[?name=='p'] | [0]": as_tensors,
}


@pytest.mark.parametrize("score", RANKINGS)
@pytest.mark.parametrize(("no", "yes"), [("no", "yes"), (0, 1)])
def test_sorted_scores_are_matched_by_name(score, no, yes):
    rows = [[(yes, 0.75), (no, 0.25)], [(no, 0.875), (yes, 0.125)], [(yes, 1), (no, 0)]]
    reader = PredictionReader({"score": score, "classes": [str(no), str(yes)]})
    for count in (1, 2, 3):
        found = reader.read(RANKINGS[score](rows[:count]), {count})
        assert found.predictions == [str(one) for one in (yes, no, yes)][:count]
        assert found.confidences == [0.75, 0.875, 1][:count]


@pytest.mark.parametrize(
    ("document", "expected"),
    [
        ({"classes": [1, 0], "p": [[0.75, 0.25]] * 3}, "111"),
        ({"classes": [1, 0], "p": [[0.75, 0.25]] * 2}, "11"),
        ({"classes": [1, 0], "p": [[0.25, 0.75], [0.75, 0.25]]}, "10"),
        ({"labels": [1, 0], "p": [0.75, 0.25]}, "10"),
        ({"features": [1, 0], "p": [0.25, 0.75]}, "1"),
        ({"top": as_objects([(1, 0.75), (0, 0.25)]), "p": [0.25, 0.75]}, "1"),
    ],
)
def test_a_header_names_scores_but_predictions_and_inputs_do_not(document, expected):
    reader = PredictionReader({"score": "p", "classes": ["0", "1"]})
    assert "".join(reader.read(document, {len(expected)}).predictions) == expected


def test_unclear_names_are_not_read_by_position():
    reader = PredictionReader(SCORE | {"score": "[*].p"})
    assert reader.read(as_objects([("stay", 0.25), ("go", 0.75)]), {1}).predictions == ["yes"]
    with pytest.raises(UnreadableBodyError, match="order varies"):
        reader.read(as_objects([("go", 0.75), ("stay", 0.25)]), {1})
    with pytest.raises(UnreadableBodyError, match="different orders"):
        reader.read([{"a": "no", "b": "yes", "p": 1}, {"a": "yes", "b": "no", "p": 0}], {1})
