"""CSV files in common formats give the same rows, or an error with the line and the cause."""

import os
from pathlib import Path

import pytest
from sluice.services.csv_table import read_csv_table
from sluice_ledger.errors import LedgerError
from support.messages import assert_message, raises

COLUMNS = ("request_id", "label")
PLAIN = "request_id,label\nä1,1\nb2,0\n"


def read(folder: Path, content: bytes, encoding: str | None = None) -> list[tuple[str, str]]:
    (folder / "labels.csv").write_bytes(content)
    lines = read_csv_table(folder / "labels.csv", COLUMNS, encoding)
    return [(line.values["request_id"], line.values["label"]) for line in lines]


@pytest.mark.parametrize(
    "content",
    [
        PLAIN.encode(),
        PLAIN.encode("utf-8-sig"),
        PLAIN.encode("utf-16"),
        PLAIN.encode("utf-16-le"),
        PLAIN.encode("utf-16-be"),
        PLAIN.encode("utf-32"),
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
    ],
)
def test_the_format_of_a_file_is_detected_from_its_content(tmp_path, content):
    assert read(tmp_path, content) == [("ä1", "1"), ("b2", "0")]


def test_a_windows_code_page_must_be_specified(tmp_path):
    content = PLAIN.encode("cp1252")
    with raises(LedgerError, "InvalidEncoding", "csv:2", "request_id", "UTF-8"):
        read(tmp_path, content)
    assert read(tmp_path, content, "cp1252")[0] == ("ä1", "1")


def test_unused_columns_may_have_any_code_page(tmp_path):
    content = "größe,request_id,label\nklein,b2,0\n".encode("cp1252")
    assert read(tmp_path, content) == [("b2", "0")]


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
        (b"PK\x03\x04...", ("UnsupportedFileFormat", "Excel")),
        (b"PAR1...", ("UnsupportedFileFormat", "Parquet")),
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


def test_an_unterminated_last_line_warns_while_the_file_is_new(tmp_path, capsys):
    assert read(tmp_path, b"request_id,label\nr1,10") == [("r1", "10")]
    assert_message(capsys.readouterr().err, "csv:2")
    os.utime(tmp_path / "labels.csv", (1, 1))
    read_csv_table(tmp_path / "labels.csv", COLUMNS, None)
    assert capsys.readouterr().err == ""


def test_an_unknown_encoding_is_reported(tmp_path):
    with raises(LedgerError, "UnknownEncoding", "--encoding windows", "cp1252"):
        read(tmp_path, PLAIN.encode(), "windows")


@pytest.mark.parametrize("joint", ["\ufeffrequest_id,label\n", "\x1a\n", "\ufeff"])
def test_markers_in_concatenated_files_are_skipped(tmp_path, joint):
    content = f"request_id,label\nr1,0\n{joint}r2,1\n".encode()
    assert read(tmp_path, content) == [("r1", "0"), ("r2", "1")]
