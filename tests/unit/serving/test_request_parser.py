from dataclasses import dataclass
from typing import Any

import pandas as pd
import pytest
from sluice_package.contract import Contract
from sluice_package.profile import profile_frame
from sluice_package.schema import Column, ColumnType, Schema
from sluice_serving.errors import RejectedRequestError
from sluice_serving.json_rows import NamedColumns
from sluice_serving.request_parser import RequestParser
from sluice_serving.tensors import PlainTensor
from support.messages import raises
from support.models.packages import LOAN_CONTRACT


@dataclass
class Sent:
    name: str
    datatype: str
    data: Any
    shape: list[int]


def sent(name, datatype, data, shape=None):
    return Sent(name, datatype, data, [len(data)] if shape is None else shape)


def loan(**changes):
    tensors = {
        "amount": sent("amount", "FP64", [1000.0, None]),
        "age": sent("age", "INT64", [33, 44]),
        "region": sent("region", "BYTES", ["north", "west"]),
        "member": sent("member", "BOOL", [True, False]),
    }
    return [tensor for tensor in (tensors | changes).values() if tensor is not None]


def problems(tensors, *names, contract=LOAN_CONTRACT):
    """Return the field and code of each problem; the message must contain the names."""
    with raises(RejectedRequestError, "RejectedRequest", *names) as error:
        RequestParser(contract).parse(tensors)
    return [(problem.field, problem.code) for problem in error.value.problems]


def test_inputs_become_a_table_in_the_order_of_the_contract():
    frame = RequestParser(LOAN_CONTRACT).parse(list(reversed(loan())))
    assert list(frame.columns) == ["amount", "age", "region", "member"]
    assert frame["age"].tolist() == [33, 44]
    assert frame.dtypes.astype(str).tolist() == ["float64", "int64", "str", "bool"]


@pytest.mark.parametrize("data", [[33, 44], [[33], [44]]], ids=["flat", "nested"])
def test_a_column_may_have_two_dimensions(data):
    age = sent("age", "INT64", data, shape=[2, 1])
    frame = RequestParser(LOAN_CONTRACT).parse(loan(age=age))
    assert frame["age"].tolist() == [33, 44]


@pytest.mark.parametrize("datatype", ["INT8", "UINT16", "INT64", "FP32", "FP64"])
def test_any_numeric_datatype_may_carry_integers(datatype):
    frame = RequestParser(LOAN_CONTRACT).parse(loan(age=sent("age", datatype, [33, 44])))
    assert frame["age"].dtype == "int64"


@pytest.mark.parametrize(("learned", "expected"), [("a", ["a", " b"]), (" a", [" a", " b"])])
def test_a_string_is_stripped_if_the_model_was_trained_on_stripped_values(learned, expected):
    schema = Schema(columns=(Column(name="plan", type=ColumnType.STRING),))
    profile = profile_frame(pd.DataFrame({"plan": [learned]}), schema)
    parser = RequestParser(Contract(input=schema, target="left"), profile)
    assert parser.parse([sent("plan", "BYTES", [" a", " b"])])["plan"].tolist() == expected


def test_a_missing_field_is_named():
    assert problems(loan(age=None)) == [("age", "MissingField")]


def test_a_misspelt_field_is_reported_with_a_suggestion():
    tensors = loan(region=sent("regoin", "BYTES", ["north", "west"]))
    found = problems(tensors, " region")
    assert found == [("region", "MissingField"), ("regoin", "UnknownField")]


def test_an_unknown_field_without_a_close_match_lists_the_valid_fields():
    found = problems(loan(age=sent("zzz", "FP64", [1.0, 2.0])), "amount, age, region, member")
    assert found[1] == ("zzz", "UnknownField")


def test_a_field_that_only_another_revision_needs_is_left_out():
    frame = RequestParser(LOAN_CONTRACT).parse([*loan(), sent("rain", "BYTES", ["heavy"])])
    assert list(frame.columns) == ["amount", "age", "region", "member"]


def test_a_field_given_twice_is_named():
    assert ("age", "DuplicateField") in problems([*loan(), *loan(amount=None)])


def test_an_incompatible_datatype_is_reported_with_a_compatible_one():
    found = problems(loan(age=sent("age", "BYTES", ["33", "44"])), "'BYTES'", "integer", "INT64")
    assert found == [("age", "InvalidDatatype")]


def test_unequal_lengths_are_named():
    found = problems(loan(age=sent("age", "INT64", [33])), 1, "amount", 2)
    assert found == [("age", "LengthMismatch")]


def test_a_shape_that_does_not_match_the_data_is_reported():
    found = problems(loan(age=sent("age", "INT64", [33, 44], shape=[3])), 3, 2)
    assert found == [("age", "ShapeMismatch")]


@pytest.mark.parametrize("shape", [[], [2, 2], [1, 2], [2, 1, 1]])
def test_a_shape_of_more_than_one_column_is_rejected(shape):
    found = problems(loan(age=sent("age", "INT64", [33, 44], shape=shape)), shape, "[rows, 1]")
    assert found == [("age", "InvalidShape")]


def test_zero_rows_are_reported_for_every_field():
    empty = [sent(t.name, t.datatype, []) for t in loan()]
    assert problems(empty) == [(name, "NoRows") for name in ("amount", "age", "region", "member")]


def test_a_request_without_inputs_is_rejected():
    assert len(problems([])) == 4


@pytest.mark.parametrize("data", ["33", 33, None, {"0": 33}])
def test_data_that_is_not_a_list_is_rejected(data):
    found = problems(loan(age=sent("age", "INT64", data, shape=[2])), repr(data))
    assert found == [("age", "NotAList")]


@pytest.mark.parametrize("data", [[[33], 44], [[33], [44, 45]], [[33], []]])
def test_ragged_data_is_rejected(data):
    found = problems(loan(age=sent("age", "INT64", data, shape=[2])), "row 1")
    assert found[0] == ("age", "InvalidShape")


def test_all_problems_of_a_request_are_reported_at_once():
    found = problems(
        loan(
            amount=sent("amount", "FP64", [-5.0, 1.0]),
            age=sent("age", "INT64", [33, 7]),
            region=sent("region", "BYTES", ["mars", "west"]),
            member=None,
        ),
        *("row 0", -5.0, "row 1", " 7 ", 18, "'mars'", "north, south, west"),
    )
    assert found == [
        ("member", "MissingField"),
        ("amount", "BelowMinimum"),
        ("age", "BelowMinimum"),
        ("region", "UnknownCategory"),
    ]


def test_the_number_of_reported_problems_is_limited():
    columns = tuple(Column(name=f"c{i}", type=ColumnType.FLOAT) for i in range(50))
    contract = Contract(input=Schema(columns=columns), target="y")
    with raises(RejectedRequestError, "RejectedRequest", "c19", 30):
        RequestParser(contract).parse([])


def test_a_large_request_equals_its_source_frame():
    frame = pd.DataFrame({"amount": range(3000), "age": [18 + i % 90 for i in range(3000)]})
    frame["region"] = ["north", "south", "west"] * 1000
    frame["member"] = [True, False] * 1500
    tensors = [
        sent("amount", "INT64", frame["amount"].tolist()),
        sent("age", "INT64", frame["age"].tolist()),
        sent("region", "BYTES", [text.encode() for text in frame["region"]]),
        sent("member", "BOOL", frame["member"].tolist()),
    ]
    read = RequestParser(LOAN_CONTRACT).parse(tensors)
    pd.testing.assert_frame_equal(read, frame.astype({"amount": "float64"}))


def test_many_unknown_inputs_have_linear_cost():
    """Names are compared with each other only by hash."""
    compared = 0

    class Name(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other):
            nonlocal compared
            compared += 1
            return str.__eq__(self, other)

    many = 5000
    tensors = [sent(Name(f"field {n}"), "INT64", [1]) for n in range(many)]
    assert len(problems(tensors)) == many + 4
    assert compared < 20 * many


def test_rows_under_a_nested_or_untrimmed_name_count_towards_the_limits():
    parser = RequestParser(
        Contract(input=Schema(columns=(Column(name="a.b", type="float"),)), target="y")
    )

    assert parser.count_rows(NamedColumns({"a": [{"b": 1}] * 3})) == 3
    assert parser.count_rows([PlainTensor(" a.b", [3], "FP64", [1, 2, 3])]) == 3
