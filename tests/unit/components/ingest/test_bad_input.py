"""Damaged or ambiguous files are read correctly, or refused with the cause."""

import gzip
import io
import re
import zipfile

import pytest
from sluice_components.errors import DataError
from sluice_components.ingest.stage import build_table
from sluice_components.project.source import Source
from support.data.tables import contract
from support.data.workbooks import workbook
from support.messages import raises

TABLE = b"n,x\n1,oak\n2,elm\n"
SHEET = workbook([["n", "x"], [1, "oak"]])


def read(folder, content, kind="string", **stated):
    (folder / "t").write_bytes(content)
    source = Source(path=str(folder), **stated)
    return build_table(source, (), contract(x=kind).columns, base=folder)["x"].tolist()


def archive(content, flags=0, method=0):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as opened:
        opened.writestr("t", content)
        opened.getinfo("t").flag_bits = flags
        opened.getinfo("t").compress_type = method
    return packed.getvalue()


REFUSED = {
    "open-quote": (TABLE + b'3,"ash\n4,fir\n', {}, "UnclosedQuote", "t:4: "),
    "open-quote-first": (TABLE + b'3,ash\n"4,fir\n5,yew', {}, "UnclosedQuote", "t:5: "),
    "short-line": (TABLE + b"1", {}, "FieldCountMismatch", "t:4: ", " 1"),
    "blanks-long-line": (
        b"n x\n1 oak\n2 red elm\n",
        {"separator": " "},
        "InvalidDelimitedText",
        "t:3: ",
        " 3",
    ),
    "blanks-open-quote": (
        b'n x\n1 oak\n2 "red\n',
        {"separator": " "},
        "InvalidDelimitedText",
        "t:3: unexpected end",
    ),
    "header-only": (b"n,x", {}, "NoRows"),
    "trailing-zeros": (TABLE * 20_000 + b"3,a" + bytes(99), {}, "IncompleteFile"),
    "nul": (TABLE + b"3,a\0sh\n", {}, "NotATable", "NUL"),
    "latin-early": ("x\nFöhre\n".encode() + b"L\xe4rche\n", {}, "EncodingMismatch", "t:3: "),
    "latin-late": (
        ("x\n" + "Föhre\n" * 600).encode() + b"L\xe4rche\n",
        {},
        "EncodingMismatch",
        "t:602: ",
    ),
    "latin-unused": (b"x,note\noak,L\xe4rche\n", {}, "EncodingMismatch", "t:2: "),
    "cr-long-line": (b"n,x\r1,oak\r2,a,b,c\r3,elm\r", {}, "FieldCountMismatch", "t:3: ", " 4"),
    "truncated-gzip": (gzip.compress(TABLE, compresslevel=0)[:-10], {}, "CorruptFile"),
    "encrypted-zip": (archive(TABLE, flags=1), {}, "PasswordProtected"),
    "deflate64": (archive(TABLE, method=9), {}, "UnsupportedCompression"),
    "zipped-workbook": (archive(SHEET), {}, "UnsupportedCompression", "Excel"),
    "json-comment": (
        b'# trees\n{"n": 1, "x": "oak"}\n{"n": 2, "x": "elm"}\n',
        {},
        "InvalidJson",
        "t:1: ",
    ),
    "html": (b"<!-- login --><HTML>", {}, "NotATable"),
    "skip": (TABLE, {"skip": 9}, "SkipBeyondTable", "`skip`"),
    "header": (SHEET, {"header": ["n", "x", "y"]}, "HeaderMismatch", "`header`"),
    "euros": ("n;x\n1;40.000 €\n".encode(), {"kind": "integer"}, "ColumnTypeMismatch", 40000),
    "percent": (b"n;x\n1;1,250 %\n", {"kind": "float"}, "ColumnTypeMismatch", 1250),
    "short-year": (
        b"x\n25/04/88\n25/04/58\n",
        {"kind": "timestamp"},
        "AmbiguousYear",
        1958,
        2058,
        "last_year",
    ),
}
READ = {
    "a zero in another column": ("x,note\nFöhre,a\0b\n".encode(), {}),
    "json of Windows": ('[{"x": "Föhre"}]'.encode("cp1252"), {"encoding": "cp1252"}),
    "json of PowerShell": ('[{"x": "Föhre"}]'.encode("utf-16"), {"encoding": "utf-16"}),
    "columns beside records": ('{"columns": ["x"], "data": [{"x": "Föhre"}]}'.encode(), {}),
    "inches in the header": ('x,girth"\n\nFöhre,7\n'.encode(), {}),
    "a long preamble": (b"note\n" * 600 + "n;x\n1;Föhre\n".encode(), {"skip": 600}),
}


@pytest.mark.parametrize("case", REFUSED)
def test_a_refusal_names_its_cause(tmp_path, case):
    content, stated, code, *names = REFUSED[case]
    # Arrow adds a row number to its text if it reads with one thread.
    with raises(DataError, code, *names, mask=["In CSV column.*"]):
        read(tmp_path, content, **stated)


@pytest.mark.parametrize(("content", "stated"), READ.values(), ids=READ)
def test_an_unusual_but_unambiguous_file_is_read(tmp_path, content, stated):
    assert read(tmp_path, content, **stated) == ["Föhre"]


@pytest.mark.parametrize(
    ("cells", "stated", "years"),
    [
        (b"25/04/29\n25/04/69\n25/04/2058", {}, [2029, 1969, 2058]),
        (b"25/04/30\n25-Apr-31\n25/04/2058", {"last_year": 2030}, [2030, 1931, 2058]),
        (b"75|04|25", {"last_year": 2099, "dates": "%y|%m|%d", "separator": ","}, [2075]),
    ],
)
def test_two_digit_years_are_resolved_with_the_last_year_setting(tmp_path, cells, stated, years):
    assert [day.year for day in read(tmp_path, b"x\n" + cells, "timestamp", **stated)] == years


@pytest.mark.parametrize("name", ["t~", "~$t.xlsx", "Thumbs.db"])
def test_backup_and_lock_files_in_a_folder_are_ignored(tmp_path, name):
    (tmp_path / name).write_bytes(TABLE)
    assert read(tmp_path, TABLE) == ["oak", "elm"]


def test_a_partial_download_is_refused(tmp_path):
    (tmp_path / "u.csv.part").write_bytes(TABLE[:-2])
    with raises(DataError, "IncompleteFile", "u.csv.part: "):
        read(tmp_path, TABLE)


def test_a_sheet_of_notes_before_the_table_is_skipped(tmp_path):
    notes = workbook([["Trees of the park"], ["counted in May"]])
    both = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(notes)) as first, zipfile.ZipFile(both, "w") as book:
        for name in first.namelist():
            book.writestr(
                name, re.sub(rb"<(sheet|Relationship) [^>]*heet1[^>]*>", repeat, first.read(name))
            )
        with zipfile.ZipFile(io.BytesIO(SHEET)) as second:
            book.writestr("xl/worksheets/sheet3.xml", second.read("xl/worksheets/sheet1.xml"))
    assert read(tmp_path, both.getvalue()) == ["oak"]


def repeat(entry):
    """Return the entry of the first sheet, followed by a copy for a second sheet."""
    return entry[0] + entry[0].replace(b"1", b"3")
