"""What profiling a whole table determines about its columns, and what remains ambiguous."""

from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.profile import profile_table
from support.messages import assert_message


def look(folder, *lines, **stated):
    (folder / "table.csv").write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return profile_table([TableFile.from_path(folder / "table.csv")], TableFormat(**stated))


def types(found):
    return {column.name: column.type.value for column in found.columns}


def test_a_stated_pattern_finds_dates_that_look_like_numbers(tmp_path):
    lines = ("id,day,amount", "5314,930705,960112", "5316,931130,-3167")
    found = look(tmp_path, *lines, dates="%y%m%d")

    assert types(found) == {"id": "integer", "day": "timestamp", "amount": "integer"}
    assert found.columns[1].odd == ()
    assert types(look(tmp_path, *lines))["day"] == "integer"


def test_a_decimal_point_elsewhere_resolves_the_thousands_separator(tmp_path):
    found = look(tmp_path, "rent,share", '"1,250",0.5', '"2,100",0.25', "900,0.75")

    assert types(found) == {"rent": "integer", "share": "float"}
    assert [column.maximum for column in found.columns] == [2100, 0.75]
    assert found.doubts == ()


@pytest.mark.parametrize(
    ("lines", "readings", "key"),
    [
        (["rent", '"1,250"', '"2,100"'], ("1250", "1.25"), 'decimal: ","'),
        (["rent;ill", "1.250;no", "2.100;yes"], ("1250", "1.25"), 'decimal: "."'),
        (["rent,ill", "1.250,no", "2.100,yes"], ("1.25", "1250"), 'decimal: ","'),
        (["day", "03/04/2025", "05/06/2025"], (), "dates: month-first"),
    ],
)
def test_an_ambiguous_value_is_reported_with_both_readings_and_the_key(
    tmp_path, lines, readings, key
):
    (doubt,) = look(tmp_path, *lines).doubts

    assert doubt.cell in lines[1]
    if readings:
        assert (doubt.reading, doubt.other) == readings
    assert_message(doubt, repr(doubt.cell), *readings, key)


def test_an_explicit_key_resolves_the_ambiguity(tmp_path):
    found = look(tmp_path, "rent", '"1,250"', '"2,100"', decimal=",")

    assert found.doubts == ()
    assert (found.columns[0].type.value, found.columns[0].maximum) == ("float", 2.1)


def test_missing_value_markers_are_detected(tmp_path):
    found = look(tmp_path, "age,job", "?,cook", "31,-", "45,none", "unknown,cook", "50,nurse")

    assert types(found) == {"age": "integer", "job": "string"}
    assert [column.missing for column in found.columns] == [2, 1]
    assert {"?", "-", "unknown"} <= set(found.format.missing)
    assert "none" not in found.format.missing


def test_codes_that_would_lose_digits_as_numbers_stay_strings(tmp_path):
    found = look(tmp_path, "zip,card,id", *(f"0{n}123,{n}{'7' * 19},{2**62 + n}" for n in range(9)))

    assert types(found) == {"zip": "string", "card": "string", "id": "integer"}


def test_numbers_that_a_spreadsheet_has_rounded_are_not_integers(tmp_path):
    found = look(tmp_path, "tweet,price", "5.70306E+17,1.5E+3", "5.70301E+17,2000")

    assert types(found) == {"tweet": "float", "price": "integer"}


def test_times_of_day_may_be_written_with_dots(tmp_path):
    found = look(
        tmp_path, "at", *(f"24-02-2015 1{minute // 60}.{minute % 60:02}" for minute in range(90))
    )

    assert types(found) == {"at": "timestamp"}


def test_a_word_among_dates_is_reported_as_an_odd_value(tmp_path):
    found = look(tmp_path, "until", *(f"{day}.05.2024" for day in range(10, 31)), "today")

    assert types(found) == {"until": "timestamp"}
    assert found.columns[0].odd == (("today", 1),)


@pytest.mark.slow
def test_long_tables_are_counted_fully_and_their_values_are_sampled(tmp_path):
    found = look(tmp_path, "id,kind", *(f"K{n},{n % 3}" for n in range(200_000)), "K200000,x")

    code, kind = found.columns
    assert found.rows == 200_001
    assert code.is_unique
    assert code.distinct == pytest.approx(200_001, rel=0.05)
    assert (kind.type.value, kind.distinct, kind.odd) == ("integer", 4, (("x", 1),))
    rows = [int(text[1:]) for text in found.sample["id"].to_pylist()]
    # spans the table, which may be sorted by class, in blocks, as it may be sorted by entity
    assert rows == [row for row in range(200_001) if row // 250 % 8 == 0]


def look_at_files(folder, **tables):
    for name, columns in tables.items():
        pq.write_table(pa.table(columns), folder / f"{name}.parquet")
    files = [TableFile.from_path(folder / f"{name}.parquet") for name in tables]
    return profile_table(files, TableFormat())


def test_conflicting_types_across_files_become_text_and_empty_columns_fit_any_type(tmp_path):
    found = look_at_files(
        tmp_path,
        may={"age": [31, 45], "plan": [1.5, 2], "paid": ["", ""]},
        june={"age": [50.5, None], "plan": ["1.5", "basic"], "paid": [True, False]},
    )

    assert types(found) == {"age": "float", "plan": "string", "paid": "boolean"}
    assert [column.missing for column in found.columns] == [1, 0, 2]
    assert found.sample["plan"].to_pylist() == ["1.5", "2", "1.5", "basic"]


def test_decimals_are_numbers_and_unsupported_types_are_reported_and_left_out(tmp_path):
    found = look_at_files(
        tmp_path,
        a={
            "price": pa.array([Decimal("1.50"), Decimal(2)], pa.decimal128(10, 2)),
            "tags": [["a"], []],
            "id": pa.array([bytes(16), b"0" * 16], pa.uuid()),
        },
    )

    price, tags, code = found.columns
    assert (price.type.value, price.maximum) == ("float", 2.0)
    assert tags.missing == 2
    assert_message(tags.flaw, "list<element: string>")
    assert code.example == "00000000-0000-0000-0000-000000000000"


@pytest.mark.parametrize(
    ("lines", "doubts"),
    [
        (["DE,1", "NA,2", "FR,3", "US,4"], 1),
        (["DE,1", "NA,NA", "FR,3", "US,4"], 0),  # here it means a missing value
        (["Ulm,1", "NA,2", "Bonn,3", "Kiel,4"], 0),
    ],
)
def test_a_code_that_is_also_a_missing_value_marker_is_ambiguous(tmp_path, lines, doubts):
    found = look(tmp_path, "country,sales", *lines)

    assert found.columns[0].missing == 1
    assert len(found.doubts) == doubts
    if doubts:
        key = 'missing: ["", "N/A", "NaN", "nan", "NULL", "null"]'
        assert_message(found.doubts[0], "'NA'", f"`{key}`")
        stated = look(tmp_path, "country,sales", *lines, missing=("", "N/A"))
        assert (stated.columns[0].missing, stated.doubts) == (0, ())


def test_iso_timestamps_without_separators_are_recognized_but_similar_codes_are_not(tmp_path):
    lines = ("sold,at,code", "20141013T000000,20250102T0930Z,48213377T0012")
    found = look(tmp_path, *lines, "20150225T000000,20250103T1745Z,20149913T0001")

    assert types(found) == {"sold": "timestamp", "at": "timestamp", "code": "string"}
    assert found.columns[0].odd == ()
