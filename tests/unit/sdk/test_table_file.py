"""Label files in any format give the same rows, or an error with the line and the cause."""

import gzip
import os
from functools import partial
from pathlib import Path

import pandas as pd
import pytest
from sluice import SluiceWarning
from sluice.services.labels.table_file import Columns, read_rows
from sluice_ledger.errors import LedgerError
from support.data.workbooks import workbook
from support.messages import assert_message, raises

COLUMNS = Columns(required=("request_id", "label"))
pytestmark = pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")
PLAIN = "request_id,label\nä1,1\nb2,0\n"


def read(folder: Path, content: bytes, encoding: str | None = None) -> list[tuple[str, str]]:
    (folder / "labels.csv").write_bytes(content)
    lines = read_rows(folder / "labels.csv", COLUMNS, encoding)
    return [(line.cells["request_id"], line.cells["label"]) for line in lines]


@pytest.mark.parametrize(
    "content",
    [
        PLAIN.encode(),
        PLAIN.encode("utf-8-sig"),
        PLAIN.replace("\n", "\r\n").encode(),
        PLAIN.replace("\n", "\r").encode(),
        PLAIN.replace(",", ";").encode(),
        PLAIN.replace(",", "\t").encode(),
        PLAIN.replace("\n", "\n\n").encode(),
        PLAIN.replace(",", " , ").encode(),
        PLAIN.replace("\n", ",,\n").encode(),
        b"sep=;\r\n" + PLAIN.replace(",", ";").encode(),
        b"Labels of May\n\n" + PLAIN.encode(),
        PLAIN.replace("request_id", "Request ID").replace("label", "Label").encode(),
        '"request_id" ,"label"\n"ä1" , "1"\n"b2","0"'.encode(),
        'note,label,request_id\n"a, b\nc",1,ä1\n,0,b2\n'.encode(),
        "request_id,label,request_id\nä1,1,ä1\nb2,0,b2\n".encode(),
        "größe,label,request_id\n1,1,ä1\n2,0,b2\n".encode(),
        "Report;May\nRequest ID;Label\nä1;1\nb2;0\n".encode(),
        "request_id,label,row\nä1,1\nb2,0,,\n".encode(),
        "request_id  label\nä1          1\nb2          0\n".encode(),
        gzip.compress(PLAIN.encode(), mtime=0),
        '[{"request_id": "ä1", "label": 1}, {"request_id": "b2", "label": 0}]'.encode(),
        '{"Request ID": "ä1", "label": 1.0}\n{"Request ID": "b2", "label": 0}\n'.encode(),
    ],
)
def test_the_format_of_a_file_is_detected_from_its_content(tmp_path, content):
    assert read(tmp_path, content) == [("ä1", "1"), ("b2", "0")]


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("text", [PLAIN, '[{"request_id": "ä1", "label": 1}]'], ids=["csv", "json"])
def test_another_encoding_must_be_specified(tmp_path, text, encoding):
    with pytest.raises(LedgerError, match=f"not valid utf-8 .* --encoding {encoding}$") as caught:
        read(tmp_path, text.encode(encoding))
    assert caught.value.code == "InvalidEncoding"
    assert read(tmp_path, text.encode(encoding), encoding)[0] == ("ä1", "1")


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (b"r1,0\nr2,1\n", ("MissingColumn", "label, request_id", "'r1, 0'")),
        (b"", ("EmptyFile",)),
        (b"request_id,label,Label\nr1,0,1\n", ("DuplicateColumn", "csv:2", " label")),
        (b"Request ID;Truth\nr1;0\n", ("MissingColumn", " label", "request_id;label")),
        (b"r1;0\n", ("MissingColumn", "request_id;label")),
        (b"request_id,label\nr1,0,5\n", ("TooManyValues", "csv:2")),
        (b'request_id,label\nr1,0\nr2,"1\nr3,1\n', ("UnclosedQuote", "csv:3")),
        (b'request_id,note,label\nr1,"x,0\nr3,y,1\n', ("UnclosedQuote", "csv:2")),
        (b"request_id,label\nr1\n", ("EmptyValue", "csv:2", " label")),
        (b"PK\x03\x04...", ("CorruptFile",)),
        (b"PAR1...", ("CorruptFile", "Parquet")),
        (b"%PDF-1.7", ("UnsupportedFileFormat", "PDF")),
        (b"request_id,label\nr1,0,5\nr2,1,5\n", ("TooManyValues", "csv:2")),
        pytest.param(
            pd.DataFrame({"request_id": ["r1"], "label": [[1]]}).to_parquet(),
            ("UnsupportedColumnType", " label"),
            id="list",
        ),
        (b'[{"request_id": "r1", "label": null}]', ("EmptyValue", "csv:1", " label")),
        (b'[{"request_id": "r1", "truth": 1}]', ("MissingColumn", "truth")),
        (
            b'{"request_id": "r1", "label": 1.234}\n{"request_id": "r2", "label": "0,5"}\n',
            ("AmbiguousNumber", "csv:1"),
        ),
        (b"\xff\xfer\x00e\x00x", ("InvalidEncoding", "utf-16")),
        pytest.param(
            b"request_id,label\nr1," + b"9" * 200_000,
            ("InvalidCsv", "csv:2", "field larger"),
            id="long-field",
        ),
    ],
)
def test_an_unreadable_file_is_reported_with_the_cause(tmp_path, content, error):
    with raises(LedgerError, *error):
        read(tmp_path, content)


@pytest.mark.filterwarnings("error")
def test_an_unterminated_last_line_warns_while_the_file_is_new(tmp_path):
    with pytest.warns(SluiceWarning) as warned:
        assert read(tmp_path, b"request_id,label\nr1,10") == [("r1", "10")]
    assert_message(warned[0].message, "csv:2")
    os.utime(tmp_path / "labels.csv", (1, 1))
    assert len(read_rows(tmp_path / "labels.csv", COLUMNS)) == 1


def test_an_unknown_encoding_is_reported(tmp_path):
    with raises(LedgerError, "UnknownEncoding", "--encoding windows", "cp1252"):
        read(tmp_path, PLAIN.encode(), "windows")


@pytest.mark.parametrize("joint", ["\ufeffrequest_id,label\n", "\x1a\n", "\ufeff"])
def test_markers_in_concatenated_files_are_skipped(tmp_path, joint):
    content = f"request_id,label\nr1,0\n{joint}r2,1\n".encode()
    assert read(tmp_path, content) == [("r1", "0"), ("r2", "1")]


TABLE = pd.DataFrame({"request_id": ["007", "NA"], "label": ["NA", "yes"], "row": [1.0, None]})
CELLS = [
    {"request_id": "007", "label": "NA", "row": "1"},
    {"request_id": "NA", "label": "yes", "row": ""},
]


@pytest.mark.parametrize(
    ("name", "write"),
    [
        ("labels.parquet", pd.DataFrame.to_parquet),
        ("labels.zip", partial(pd.DataFrame.to_csv, float_format="%g")),
        ("labels", partial(pd.DataFrame.to_parquet, partition_cols=["label"])),
    ],
    ids=["parquet", "zip", "partitions"],
)
def test_the_formats_of_training_keep_leading_zeros_and_words_for_missing(tmp_path, name, write):
    write(TABLE, tmp_path / name)
    assert [row.cells for row in read_rows(tmp_path / name, COLUMNS)] == CELLS


def test_a_pattern_selects_files_of_different_formats(tmp_path):
    TABLE[:1].to_parquet(tmp_path / "day-1.parquet")
    TABLE[1:].to_csv(tmp_path / "day-2.csv")
    rows = read_rows(tmp_path / "day-*", COLUMNS)
    assert [row.cells for row in rows] == CELLS
    assert [Path(row.location).name for row in rows] == ["day-1.parquet:1", "day-2.csv:2"]


def test_a_workbook_is_read_below_its_title_and_further_sheets_are_reported(tmp_path):
    rows = [["Labels", "May"], ["Request ID", "Label"], [4006381333931, 1], ["007", 0.5]]
    with pytest.warns(SluiceWarning, match="June"):
        found = read(tmp_path, workbook(rows, copies=["June"]))
    assert found == [("4006381333931", "1"), ("007", "0.5")]


def test_a_header_alone_has_no_rows(tmp_path):
    assert read(tmp_path, b"request_id,label\n") == []


def test_json_lines_can_have_a_single_record(tmp_path):
    TABLE[:1].to_json(tmp_path / "labels.jsonl", orient="records", lines=True)
    assert [row.cells for row in read_rows(tmp_path / "labels.jsonl", COLUMNS)] == CELLS[:1]


@pytest.mark.parametrize("pack", [bytes, gzip.compress], ids=["plain", "gzip"])
def test_a_file_above_the_size_limit_is_rejected(tmp_path, monkeypatch, pack):
    monkeypatch.setattr("sluice.services.labels.table_file.MAX_BYTES", 1 << 20)
    with raises(LedgerError, "FileTooLarge", "1 MiB"):
        read(tmp_path, pack(b"request_id,label\n" + b"r1,1\n" * 300_000))
