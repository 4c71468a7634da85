import pandas as pd
import pytest
from sluice_components.dataset import read_frame, write_frame
from sluice_components.errors import ContractError
from sluice_components.ingest.stage import ingest
from sluice_components.project.source import Source
from sluice_components.validate.stage import format_report, validate
from support.data.tables import contract, csv_file
from support.messages import assert_message, raises

SCHEMA = contract(
    age={"type": "integer", "minimum": 0, "maximum": 120},
    plan={"type": "string", "categories": ["a", "b"]},
    price={"type": "float", "nullable": True},
)


def frame(**columns):
    rows = {"age": [30, 121, 40], "plan": ["a", "c", "b"], "price": [1.0, None, 3.0], **columns}
    return pd.DataFrame(rows).astype({"age": "Int64", "plan": "str", "price": "float64"})


@pytest.fixture
def run(tmp_path):
    def run(table, schema=SCHEMA):
        raw, clean, bad = (tmp_path / f"{name}.parquet" for name in ("raw", "clean", "bad"))
        write_frame(table, raw)
        report = validate(raw, schema, clean=clean, quarantine=bad)
        return report, read_frame(clean), read_frame(bad)

    return run


def test_a_bad_row_goes_to_quarantine_with_every_reason(run):
    report, clean, bad = run(frame())

    (reasons,) = bad["reasons"]
    assert_message(reasons, "age: ", 120, "(121)", "plan: ", "(c)")
    assert bad[["age", "plan"]].to_numpy().tolist() == [[121, "c"]]
    assert clean["age"].tolist() == [30, 40]
    assert (report.rows, report.clean, report.quarantined) == (3, 2, 1)


def test_the_report_counts_the_rows_per_reason(run):
    table = frame(age=[-1, 121, 122, 50], plan=["a", "a", None, "b"], price=[1, 2, 3, 4])

    report, *_ = run(table)

    assert list(report.reasons.values()) == [2, 1, 1]
    first, second, third = report.reasons
    assert_message(first, "age: ", 120)
    assert_message(second, "age: ", " 0")
    assert third == "plan: missing"
    assert report.missing == {"age": 0, "plan": 0.25, "price": 0}


def test_a_missing_value_is_fine_where_the_contract_allows_it(run):
    _, clean, bad = run(frame(age=[30, 31, 40], plan=["a", "a", "b"]))

    assert clean["price"].isna().tolist() == [False, True, False]
    assert bad.empty
    assert list(bad.columns) == ["age", "plan", "price", "reasons"]


def test_a_missing_value_in_a_required_column_is_quarantined(run):
    _, clean, bad = run(frame(age=[30, None, 40], plan=["a", "a", "b"]))

    assert bad["reasons"].tolist() == ["age: missing"]
    assert str(clean["age"].dtype) == "int64"


def test_an_unreadable_cell_is_quarantined_with_its_text(run):
    table = frame(age=[30, None, 40], plan=["a", "c", "b"])
    table["unreadable:age"] = pd.Series([None, "forty", None], dtype="str")

    report, clean, bad = run(table)

    (reasons,) = bad["reasons"]
    assert_message(reasons, "age: ", "integer", "('forty')", "plan: ", "(c)")
    assert list(clean.columns) == ["age", "plan", "price"]
    assert report.missing["age"] == 0


def test_a_missing_and_an_unreadable_cell_of_one_column_have_their_own_reasons(run):
    table = frame(age=[None, None, 40], plan=["a", "a", "b"])
    table["unreadable:age"] = pd.Series([None, "forty", None], dtype="str")

    _, _, bad = run(table)

    missing, unreadable = bad["reasons"]
    assert missing == "age: missing"
    assert_message(unreadable, "age: ", "integer", "('forty')")


def test_an_unreadable_cell_of_a_nullable_column_is_not_lost(run):
    table = frame(age=[1, 2, 3], plan=["a", "a", "b"], price=[1, None, 3])
    table["unreadable:price"] = pd.Series([None, "dear", None], dtype="str")

    (reason,) = run(table)[2]["reasons"]
    assert_message(reason, "price: ", "float", "('dear')")


@pytest.mark.parametrize(("missing", "passes"), [(9, True), (10, True), (11, False)])
def test_the_missing_value_rate_is_checked_for_the_whole_table(run, missing, passes):
    schema = contract(x={"type": "float", "nullable": True, "max_missing": 0.1})
    table = pd.DataFrame({"x": [None] * missing + [1.0] * (100 - missing)}, dtype="float64")

    if passes:
        assert run(table, schema)[0].clean == 100
    else:
        names = ("'x'", "11.00%", 100, "max_missing", "10.00%")
        with raises(ContractError, "TooManyMissingValues", *names):
            run(table, schema)


def test_a_column_that_is_missing_in_all_rows_is_refused(run):
    with raises(ContractError, "TooManyMissingValues", "'price'", " 3"):
        run(frame(price=[None, None, None]))


def test_all_columns_with_too_many_missing_values_are_reported_together(run):
    schema = contract(
        x={"type": "float", "nullable": True}, y={"type": "float", "max_missing": 0.5}
    )
    table = pd.DataFrame({"x": [None] * 4, "y": [None, None, None, 1]}, dtype="float64")

    with raises(ContractError, "TooManyMissingValues", "'x'", " 4", "'y'"):
        run(table, schema)


def test_a_table_without_valid_rows_is_refused_with_the_main_reason(run):
    with raises(ContractError, "NoValidRows", "`age: ", 120, " 2 "):
        run(frame(age=[200, 300, -1], plan=["a", "x", "b"]))


def test_an_absent_column_is_reported(run):
    with raises(ContractError, "SchemaMismatch", "'price'"):
        run(frame().drop(columns="price"))


def test_a_column_of_the_wrong_type_is_reported(run):
    with raises(ContractError, "SchemaMismatch", "expected series 'price' to have"):
        run(frame().assign(price=["a", "b", "c"]))


def test_plain_pandas_types_are_accepted(run):
    table = pd.DataFrame(
        {
            "age": [1, 2],
            "paid": [True, False],
            "at": pd.to_datetime(["2024-01-01", "2024-01-02"]).astype("datetime64[ns]"),
        }
    )

    _, clean, _ = run(table, contract(age="integer", paid="boolean", at="timestamp"))

    assert [str(kind) for kind in clean.dtypes] == ["int64", "bool", "datetime64[us]"]


def test_limits_are_part_of_the_allowed_range(run):
    _, clean, _ = run(frame(age=[0, 120, 121], plan=["a", "a", "a"]))

    assert clean["age"].tolist() == [0, 120]


def test_the_page_shows_counts_reasons_and_missing_values(run):
    page = format_report(run(frame())[0])

    assert_message(page, "3 ", " 2", " 1", "| age: ", "120 | 1 |", "| price | 33.33% |")


def test_the_page_of_a_valid_table_lists_no_problems(run):
    page = format_report(run(frame(age=[1, 2, 3], plan=["a", "a", "a"], price=[1, 2, 3]))[0])

    assert "|" not in page
    assert_message(page)


def test_two_runs_give_the_same_digests(run):
    assert run(frame())[0] == run(frame())[0]


def test_a_quarantine_rate_above_the_limit_is_refused_with_the_top_reasons(tmp_path):
    raw, clean, bad = (tmp_path / name for name in ("raw", "clean", "bad"))
    write_frame(frame(), raw)

    names = ("1 ", " 3", "33%", "`max_quarantined`", "30%", "age: ", "120 (1 ", 121)
    with raises(ContractError, "TooManyQuarantined", *names):
        validate(raw, SCHEMA, clean=clean, quarantine=bad, max_quarantined=0.3)


def test_quarantined_rows_name_their_line_in_the_source(tmp_path):
    csv_file(tmp_path, "days/1.csv", "age,plan,price", "30,a,1", "", "old,a,2")
    csv_file(tmp_path, "days/2.csv", "age,plan,price", "31,c,1", "40,b,1")
    raw, clean, bad = (tmp_path / name for name in ("raw", "clean", "bad"))
    ingest(Source(path="days/*.csv"), [], SCHEMA.columns, base=tmp_path, raw=raw)

    validate(raw, SCHEMA, clean=clean, quarantine=bad)

    assert read_frame(bad)["found_at"].tolist() == ["1.csv:4", "2.csv:2"]
