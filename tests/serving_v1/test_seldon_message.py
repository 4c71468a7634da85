import pytest
from sluice_serving_v1.errors import RejectedRequestError
from sluice_serving_v1.seldon_message import to_seldon_message, to_v2_request
from support.messages import raises

DATATYPES = {"distance": "FP64", "carrier": "BYTES"}


def data(**fields):
    return {"data": {"names": ["distance", "carrier"]} | fields}


def inputs(message):
    return {t["name"]: t["data"] for t in to_v2_request(message, DATATYPES)["inputs"]}


def test_rows_become_columns_with_the_datatypes_of_the_model():
    request = to_v2_request(data(ndarray=[[1.5, "AA"], [None, "BB"]]), DATATYPES)
    assert request == {
        "inputs": [
            {"name": "distance", "shape": [2], "datatype": "FP64", "data": [1.5, None]},
            {"name": "carrier", "shape": [2], "datatype": "BYTES", "data": ["AA", "BB"]},
        ]
    }


def test_a_tensor_is_split_into_rows_and_nan_is_a_missing_value():
    tensor = {"shape": [3, 2], "values": [1.0, 2.0, "NaN", 4.0, 5.0, 6.0]}
    message = {"data": {"names": ["distance", "height"], "tensor": tensor}}
    assert inputs(message)["distance"] == [1.0, None, 5.0]


def test_an_unknown_column_of_nested_values_is_forwarded_without_them():
    message = {"data": {"names": ["distanse"], "ndarray": [[{"any": "thing"}]]}}
    assert inputs(message) == {"distanse": []}


def test_nan_in_a_string_column_is_a_string():
    assert inputs(data(ndarray=[["NaN", "NaN"]])) == {"distance": [None], "carrier": ["NaN"]}


def test_the_puid_of_the_message_is_the_id_of_the_request():
    message = data(ndarray=[[1.5, "AA"]]) | {"meta": {"puid": "p-1"}}
    assert to_v2_request(message, DATATYPES)["id"] == "p-1"


@pytest.mark.parametrize(
    ("message", "code", "names"),
    [
        ([], "InvalidBody", ("SeldonMessage",)),
        ({}, "MissingField", ("data: ", "names", "ndarray")),
        ({"data": 3}, "MissingField", ("data: ",)),
        ({"strData": "x"}, "MissingField", ("data: ",)),
        ({"jsonData": {"rows": []}}, "InvalidField", ("jsonData: ",)),
        ({"data": {"ndarray": [[1]]}}, "MissingField", ("data.names: ", "distance, carrier")),
        (data(), "MissingField", ("data.ndarray: ",)),
        (data(ndarray=[]), "NoRows", ("data.ndarray: ",)),
        (data(ndarray=[1.5, "AA"]), "NotAList", ("data.ndarray: ", "row 0", 1.5)),
        (data(ndarray=[[1.5, "AA"], [2]]), "LengthMismatch", ("row 1", "data.names", 2)),
        (data(tensor={"shape": [2, 2], "values": [1]}), "ShapeMismatch", ("data.tensor: ",)),
        (data(tensor={"shape": [2], "values": [1, 2]}), "ShapeMismatch", ("data.tensor: ",)),
        (data(tensor=3), "ShapeMismatch", ("data.tensor: ",)),
        (data(ndarray=[[1.5, "AA"]]) | {"meta": 3}, "InvalidField", ("meta: ",)),
    ],
)
def test_an_invalid_request_reports_the_expected_format(message, code, names):
    with raises(RejectedRequestError, code, *names):
        to_v2_request(message, DATATYPES)


ANSWER = {
    "id": "p-1",
    "parameters": {"revision": "trips-1"},
    "outputs": [
        {"name": "prediction", "datatype": "INT64", "data": [0, 1]},
        {"name": "confidence", "datatype": "FP64", "data": [0.75, 0.5]},
    ],
}


def test_outputs_become_rows():
    assert to_seldon_message(data(ndarray=[]), ANSWER) == {
        "data": {"names": ["prediction", "confidence"], "ndarray": [[0, 0.75], [1, 0.5]]},
        "meta": {"puid": "p-1", "tags": {"revision": "trips-1"}},
    }


def test_a_v2_request_gets_a_v2_response():
    answered = to_seldon_message({"jsonData": {"inputs": []}}, ANSWER)
    assert answered["jsonData"] == ANSWER
    assert answered["meta"]["puid"] == "p-1"


def test_a_tag_requests_a_probability_column_for_each_class():
    message = {
        "data": {"names": ["x"], "ndarray": [[1]]},
        "meta": {"tags": {"probabilities": True}},
    }
    assert {"name": "probabilities"} in to_v2_request(message, {"x": "FP64"})["outputs"]
    outputs = [
        {"name": "prediction", "data": ["b", "a"]},
        {"name": "probabilities", "data": [0.2, 0.8, 1, 0], "parameters": {"classes": '["a","b"]'}},
    ]
    assert to_seldon_message(message, {"id": "i", "outputs": outputs})["data"] == {
        "names": ["prediction", "probability_a", "probability_b"],
        "ndarray": [["b", 0.2, 0.8], ["a", 1, 0]],
    }


def test_a_column_that_is_not_an_input_reaches_the_worker_as_text_for_its_segments():
    rows = [["a"], [2.0], [None], ["NaN"], [float("inf")], ["\ud800"]]
    message = {"data": {"names": ["plan"], "ndarray": rows}}
    assert inputs(message) == {"plan": ["a", "2", None, None, "inf", "?"]}
