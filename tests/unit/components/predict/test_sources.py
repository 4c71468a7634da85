"""A batch reads the same sources as training, in the same way."""

import io
import json
import sqlite3
import zipfile
from contextlib import closing

import fastavro
import pandas as pd
import pyarrow as pa
import pytest
from sluice_components.errors import JoinError, SourceError
from sluice_components.table import records, stream
from sluice_components.table.convert import convert_column
from sluice_components.table.format import TableFormat
from sluice_components.table.settle import count_evidence
from sluice_package.schema import ColumnType
from support.data.workbooks import workbook
from support.messages import assert_message, raises
from support.models.batches import HEADER, TWO_LOANS, answer, run_batch, seal_project
from support.models.packages import LOAN_CONTRACT, loan_model, loans

MODEL = loan_model()


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    """Use small chunks, so that a few rows span many of them."""
    monkeypatch.setattr(stream, "PIECE_ROWS", 20)
    monkeypatch.setattr(stream, "_READ_ROWS", 20)
    monkeypatch.setattr(stream, "_READ_BYTES", 512)
    monkeypatch.setattr(records, "_LONGEST_RECORD", 256)


def confidence_of(amount, age=30):
    row = pd.DataFrame({"amount": [amount], "age": age, "region": "north", "member": True})
    return pytest.approx(MODEL.predict_proba(row).max())


def write_avro(rows, path):
    types = {
        "amount": "double",
        "age": "long",
        "region": "string",
        "member": "boolean",
        "id": "string",
    }
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    with path.open("wb") as file:
        fastavro.writer(
            file, {"type": "record", "name": "loan", "fields": fields}, rows.to_dict("records")
        )


def write_folder(rows, path):
    path.mkdir()
    rows[:30].to_csv(path / "1.csv", index=False)
    rows[:0].to_csv(path / "2.csv", index=False)
    rows[30:].iloc[:, ::-1].to_parquet(path / "3.parquet", index=False)


def write_sqlite(rows, path):
    with closing(sqlite3.connect(path)) as database:
        rows.to_sql("loans", database, index=False)


WRITERS = {
    "in.csv.gz": lambda rows, path: rows.to_csv(path, index=False),
    "german.csv": lambda rows, path: rows.to_csv(path, sep=";", decimal=",", encoding="utf-16"),
    "blanks.txt": lambda rows, path: rows.to_csv(path, sep=" ", na_rep="NA", index=False),
    "in.parquet": lambda rows, path: rows.to_parquet(path),
    "in.jsonl": lambda rows, path: rows.to_json(path, orient="records", lines=True),
    "list.json": lambda rows, path: rows.to_json(path, orient="records", indent=1),
    "split.json": lambda rows, path: rows.to_json(path, orient="split"),
    "in.xlsx": lambda rows, path: path.write_bytes(
        workbook([list(rows), *rows.astype(object).fillna("").to_numpy().tolist()])
    ),
    "in.avro": write_avro,
    "days": write_folder,
    "in.db": write_sqlite,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", WRITERS)
def test_every_kind_of_source_gets_its_predictions_in_order(tmp_path, name):
    rows = loans(70).assign(id=[f"{n:04}" for n in range(70)])
    WRITERS[name](rows, tmp_path / name)
    stated = {"in.db": {"query": "loans"}, "german.csv": {"encoding": "utf-16"}}
    report = run_batch(tmp_path, name, source=stated.get(name, {}))
    written = pd.read_parquet(tmp_path / "out.parquet")
    assert list(written["id"]) == list(rows["id"])
    assert list(written["prediction"]) == list(MODEL.predict(rows))
    assert list(written["confidence"]) == pytest.approx(MODEL.predict_proba(rows).max(axis=1))
    assert (report.rows, report.summary.rows, sum(report.summary.inputs["age"])) == (70, 70, 70)


@pytest.mark.parametrize(
    ("wanted", "cells"),
    [
        (ColumnType.FLOAT, ["1,234", "1.234", "0,5"]),
        (ColumnType.FLOAT, ["0,5", "1,234", "0.5", "7.25", "x"]),
        (ColumnType.FLOAT, ["0,5", "1,234", "0.5"]),
        (ColumnType.INTEGER, ["40.000", "7", "1.000.000"]),
        (ColumnType.TIMESTAMP, ["03/04/2025", "25/04/2025", "04/25/2025", "04/26/2025"]),
    ],
)
@pytest.mark.parametrize("stated", [TableFormat(), TableFormat(decimal=",", dates="day-first")])
def test_a_column_read_in_chunks_equals_the_column_read_at_once(wanted, cells, stated):
    pieces = [pa.table({"a": [cell]}) for cell in cells]
    settled = count_evidence(pieces, {"a": wanted}, stated)["a"].settle(stated)
    parts = [convert_column(piece["a"], wanted, "a", settled).values for piece in pieces]  # noqa: PD011 - Arrow
    whole = convert_column(pa.chunked_array([cells]), wanted, "a", stated).values  # noqa: PD011 - Arrow
    assert [cell for part in parts for cell in part.to_pylist()] == whole.to_pylist()


@pytest.mark.slow
def test_the_last_row_can_resolve_an_ambiguous_number_in_the_first(tmp_path):
    text = HEADER + '1,"4,321",30,north,1\n' * 60
    assert answer(tmp_path, text + '2,"0,5",30,north,1\n')["confidence"][0] == confidence_of(4.321)
    assert answer(tmp_path, text + "2,0.5,30,north,1\n")["confidence"][0] == confidence_of(4321)
    assert_message(answer(tmp_path, text)["refusal_reason"][0], "amount", "'4,321'")
    assert 'thousands: ","' in run_batch(tmp_path).warnings[0]


def test_training_source_settings_apply_unless_the_batch_overrides_them(tmp_path):
    stated = {"path": "a.csv", "separator": ";", "skip": 1, "decimal": ",", "missing": ["?"]}
    seal_project(tmp_path, source=stated)
    text = f"{HEADER}1,4.321,30,north,1\n2,?,30,north,1\n"
    assert list(answer(tmp_path, text)["confidence"]) == [confidence_of(4321), confidence_of(None)]
    assert answer(tmp_path, text, source={"decimal": "."})["confidence"][0] == confidence_of(4.321)


def test_a_file_without_header_and_target_uses_the_training_names_but_not_the_encoding(tmp_path):
    header = ["id", "late", "amount", "age", "region", "member"]
    stated = {"path": "a.csv", "header": header, "skip": 0, "encoding": "cp1251"}
    seal_project(tmp_path, source=stated, target={"column": "late"})
    (tmp_path / "old.csv").write_text("Юля,5,30,north,1\n" * 2, encoding="cp1251")
    with pytest.raises(SourceError, match="--source encoding="):
        run_batch(tmp_path, "old.csv")
    assert run_batch(tmp_path, "old.csv", source={"encoding": "cp1251"}).summary.rows == 2
    assert list(pd.read_parquet(tmp_path / "out.parquet")["id"]) == ["Юля"] * 2
    assert list(answer(tmp_path, f"{HEADER}Юля,5,30,north,1\n")["id"]) == ["Юля"]


def test_no_cell_row_or_column_of_the_source_is_lost(tmp_path):
    written = answer(tmp_path, f",id,{HEADER}0,NA, 01 ,5,30,north,1\n,,,,,,\n")
    assert written.iloc[0, :3].to_dict() == {"column_1": "0", "id": "NA", "id_3": " 01 "}
    assert list(written["prediction"].notna()) == [True, False]


def test_json_fields_may_appear_late_and_change_their_type(tmp_path):
    first = {"age": 30, "region": "north", "member": True, "size": 1, "id": 2**60 + 1}
    rows = [*[first] * 20, first | {"amount": 5, "size": 1.5, "id": 0.5}]
    (tmp_path / "in.jsonl").write_text("\n".join(map(json.dumps, rows)))
    assert run_batch(tmp_path, "in.jsonl").summary.rows == 21
    written = pd.read_parquet(tmp_path / "out.parquet")
    assert (written["id"][0], written["size"][20], written["amount"][20]) == (
        str(2**60 + 1),
        1.5,
        5,
    )


def test_inputs_that_the_source_lacks_are_joined_as_in_training(tmp_path):
    join = {
        "source": {"path": "people.csv"},
        "on": ["id"],
        "columns": ["years"],
        "rename": {"years": "age"},
    }
    seal_project(tmp_path, joins=[join])
    text = "id,amount,region,member\nb,5,north,1\n,5,north,1\nc,5,north,1\n"
    assert answer(tmp_path, TWO_LOANS)["prediction"].notna().all()
    with raises(SourceError, "FileNotFound", "age", "people.csv"):
        answer(tmp_path, text)
    (tmp_path / "people.csv").write_text("id,years\n,50\na,20\nb,70\n")
    written = answer(tmp_path, text, keep=["amount"])
    assert written["confidence"][0] == confidence_of(5, age=70)
    (reason,) = set(written["refusal_reason"][1:])
    assert_message(reason, "age")
    (tmp_path / "people.csv").write_text("id,years\nb,20\nb,70\n")
    with raises(JoinError, "DuplicateJoinKey", "people.csv", "id"):
        answer(tmp_path, text)


@pytest.mark.parametrize(
    ("text", "code", "names"),
    [
        ("", "EmptyFile", []),
        (HEADER, "NoRows", ["out.parquet"]),
        (HEADER.strip(), "NoRows", []),
        (f"{HEADER},,,,\n,,,,\n", "NoRows", []),
        (TWO_LOANS.replace("age", "ages"), "UnknownColumn", ["'ages'"]),
        ("[]", "NoRows", []),
        (TWO_LOANS.replace("age", "aeg"), "UnknownColumn", ["'age'", "'aeg'"]),
        ('{"age": 3}', "UnknownColumn", ["'amount'"]),
        (HEADER + "1,5,30,north,1\n" * 90 + "2,5", "FieldCountMismatch", ["in.csv:92", 2]),
        ('[{"age": 3}, {"age": 4}', "InvalidRecord", [3]),
    ],
    ids=lambda value: value[-20:] if isinstance(value, str) else None,
)
def test_an_empty_or_broken_source_leaves_the_output_unchanged(tmp_path, text, code, names):
    (tmp_path / "out.parquet").write_text("yesterday")
    with raises(SourceError, code, *names):
        answer(tmp_path, text)
    assert (tmp_path / "out.parquet").read_text() == "yesterday"


def test_a_file_without_rows_among_others_is_reported(tmp_path):
    write_folder(loans(40), tmp_path / "days")
    (warning,) = run_batch(tmp_path, "days").warnings
    assert_message(warning, "2.csv")


def test_a_sheet_that_is_left_out_is_reported(tmp_path):
    content = workbook([line.split(",") for line in TWO_LOANS.splitlines()])
    second = b'<sheet name="May" sheetId="2" r:id="r1"/></sheets>'
    with (
        zipfile.ZipFile(io.BytesIO(content)) as one,
        zipfile.ZipFile(tmp_path / "in.xlsx", "w") as two,
    ):
        for name in one.namelist():
            two.writestr(name, one.read(name).replace(b"</sheets>", second))
    (warning,) = run_batch(tmp_path, "in.xlsx").warnings
    assert "--source sheet=May" in warning
    assert not run_batch(tmp_path, "in.xlsx", source={"sheet": "May"}).warnings


@pytest.mark.parametrize("personal", [False, True])
def test_an_unseen_category_is_reported_unless_personal(tmp_path, personal):
    free = {"categories": None, "personal": personal}
    columns = tuple(one.model_copy(update=free) for one in LOAN_CONTRACT.input.columns)
    inputs = LOAN_CONTRACT.input.model_copy(update={"columns": columns})
    seal_project(tmp_path, contract=LOAN_CONTRACT.model_copy(update={"input": inputs}))
    (tmp_path / "in.csv").write_text(TWO_LOANS.replace("north", "no\u0308rth"), encoding="utf-8")
    warnings = run_batch(tmp_path).warnings
    assert len(warnings) == (0 if personal else 1)
    for warning in warnings:
        assert_message(warning, "region", 1, 2, r"'no\u0308rth'")


def test_error_cells_of_a_workbook_are_counted(tmp_path):
    broken = '<row><c><v>9</v></c><c t="e"><v>#REF!</v></c></row>'
    rows = [line.split(",") for line in TWO_LOANS.splitlines()]
    (tmp_path / "in.xlsx").write_bytes(workbook(rows, broken))
    (warning,) = run_batch(tmp_path, "in.xlsx").warnings
    assert_message(warning, 1)
