"""Detection of the table layout in a text file."""

import pytest
from sluice_components.errors import SourceError
from sluice_components.table.delimited import _QuoteShifter
from sluice_components.table.file import TableFile
from sluice_components.table.format import TableFormat
from sluice_components.table.read import find_columns, read_table
from support.messages import raises


def load(folder, text, *columns, saved_as="utf-8", **stated):
    path = folder / "table.txt"
    path.write_bytes(text.encode(saved_as))
    file, written = TableFile.from_path(path), TableFormat(**stated)
    found = read_table([file], written, columns or find_columns(file, written))
    return found.table.to_pydict(), found.line.tolist()


@pytest.mark.parametrize(
    ("text", "first_line"),
    [
        ("weight,ill\n61,no\n75,yes\n", 2),
        ("sep=;\nweight;ill\n61;no\n75;yes\n", 3),
        ("Ward 7,\n,\nweight,ill\n61,no\n75,yes\n", 4),
        ("Ward 7\nweight;ill\n61;no\n75;yes\n", 3),
        ("weight|ill\n \t\n61|no\n\n75|yes\n\n", 3),
        ("weight\till\r\n61\tno\r\n75\tyes", 2),
        ('"weight", "ill"\n61 , no\n75 , yes \n', 2),
        ("weight ill\n61   no\n75  yes\n", 2),
        ("weight,ill,\n61,no,\n75,yes,\n", 2),
        ("weight,ill\n61,no,\n75,yes,\n", 2),
        ("weight,ill,,,\n61,no,,,\n75,yes,,,\n", 2),
        ("Ward 7,,,,\nweight,ill,,,\n61,no,,,\n75,yes,,,\n", 3),
    ],
)
def test_title_lines_separator_hints_and_blanks_are_skipped(tmp_path, text, first_line):
    table, lines = load(tmp_path, text, "weight", "ill")

    assert table == {"weight": ["61", "75"], "ill": ["no", "yes"]}
    assert lines[0] == first_line


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_utf_8_is_the_default_encoding(tmp_path, encoding):
    table, _ = load(tmp_path, "Größe,café\n61,süß\n75,à\n", saved_as=encoding)

    assert table == {"Größe": ["61", "75"], "café": ["süß", "à"]}


@pytest.mark.parametrize("encoding", ["cp1251", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("Towns\n\nn;town\n1;Ulm\n2;Москва\n", 5),
        ("n town\n1 Ulm\n2 Москва\n", 3),
        ('[{"town": "Ulm"},\n{"town": "Москва"}]', 2),
        ('{"town": "Ulm"}\n{"town": "Москва"}\n', 2),
    ],
)
def test_another_encoding_is_read_only_if_it_is_specified(tmp_path, text, line, encoding):
    with pytest.raises(SourceError, match="is not valid utf-8") as caught:
        load(tmp_path, text, "town", saved_as=encoding)
    table, lines = load(tmp_path, text, "town", saved_as=encoding, encoding=encoding)

    assert caught.value.code == "EncodingMismatch"
    assert f"--source encoding={encoding.replace('1251', '1252')}" in caught.value.hint
    assert (table, lines[-1]) == ({"town": ["Ulm", "Москва"]}, line)


@pytest.mark.parametrize("column", ["n", "town"])
@pytest.mark.parametrize("separator", [",", " "])
def test_an_invalid_byte_late_in_a_file_is_reported_with_its_line(tmp_path, column, separator):
    text = ("n,town\n" + "1,Ulm\n" * 100_000 + "2,Köln\n").replace(",", separator)

    with pytest.raises(SourceError, match=r"txt:100002: .* not valid utf-8"):
        load(tmp_path, text, column, saved_as="cp1252")
    assert load(tmp_path, text, saved_as="cp1252", encoding="cp1252")[0]["town"][-1] == "Köln"


@pytest.mark.parametrize(("saved_as", "stated"), [("utf-8", "utf-16"), ("utf-16", "cp1252")])
def test_a_specified_encoding_that_does_not_match_is_reported(tmp_path, saved_as, stated):
    with pytest.raises(SourceError, match=f"is not valid {stated}"):
        load(tmp_path, "town\nUlm\nBonn\n", saved_as=saved_as, encoding=stated)


def test_a_header_is_detected_correctly_above_labelled_sentences(tmp_path):
    text = "ok\tsee you at the gate\nbad\tyou have won a prize\nok\tthe train is late again\n"

    assert load(tmp_path, text)[0]["column_1"] == ["ok", "bad", "ok"]
    assert load(tmp_path, f"kind\twhat did they write?\n{text}")[0]["kind"] == ["ok", "bad", "ok"]


def test_a_file_without_header_gets_numbered_or_configured_names(tmp_path):
    text = "61,no\n75,yes\n61,yes\n75,no\n"

    assert load(tmp_path, text)[0]["column_1"] == ["61", "75", "61", "75"]
    assert load(tmp_path, text, header=("weight", "ill"))[0]["weight"] == ["61", "75", "61", "75"]


def test_an_unknown_column_in_a_file_without_header_suggests_the_header_key(tmp_path):
    with raises(SourceError, "UnknownColumn", "`header: [first, second"):
        load(tmp_path, "61,no\n75,yes\n61,yes\n75,no\n", "weight")


def test_mostly_empty_columns_do_not_hide_the_header(tmp_path):
    rows = [f"{'ham' if n % 2 else 'spam'},text {n},,," for n in range(40)]
    rows[30] = 'ham,"he said, and she said",or so,he,thought'

    table, lines = load(tmp_path, "\n".join(["label,message,,,", *rows, ""]), "label", "message")

    assert len(table["label"]) == 40
    assert lines[0] == 2


def test_years_above_counts_are_a_header(tmp_path):
    table, _ = load(tmp_path, "land,2019,2020\nA,5,6\nB,7,8\nC,9,9\n")

    assert list(table) == ["land", "2019", "2020"]


def test_a_multiline_row_shifts_the_line_numbers_of_later_rows(tmp_path):
    table, lines = load(tmp_path, 'note,age\n"one\n\ntwo",7\n\nx,8\n')

    assert table == {"note": ["one\n\ntwo", "x"], "age": ["7", "8"]}
    assert lines == [2, 6]


def test_a_line_with_too_many_fields_is_reported(tmp_path):
    text = "age,town\n7,Ulm\n8,Bad Homburg, Hessen\n9,Bonn\n"

    with raises(SourceError, "FieldCountMismatch", "table.txt:3: ", " 3", " 2"):
        load(tmp_path, text, "age", "town")


def test_a_partly_written_last_line_is_refused(tmp_path):
    with raises(SourceError, "FieldCountMismatch", ":4: ", " 1"):
        load(tmp_path, "age,town\n7,Ulm\n8,Bonn\n9", "age", "town")


@pytest.mark.parametrize(
    ("content", "code", "names"),
    [
        (b"", "EmptyFile", ()),
        (b" \n\n", "EmptyFile", ()),
        (b"%PDF-1.7 ...", "NotATable", ("PDF",)),
        (b"<!DOCTYPE html><p>Log in", "NotATable", ()),
        (b"\x7fELF\x02\x01\x00\x00\x00\x00\x00\x00", "NotATable", ()),
    ],
)
def test_a_file_that_is_not_a_table_is_reported_with_its_kind(tmp_path, content, code, names):
    (tmp_path / "table.csv").write_bytes(content)

    with raises(SourceError, code, *names):
        find_columns(TableFile.from_path(tmp_path / "table.csv"), TableFormat(encoding="utf-8"))


def test_quotes_after_blanks_enclose_separators_and_line_breaks(tmp_path):
    text = 'age, "town", said\n31,  "Ulm, Donau", "a ""b"", ""c"""\n45, "Bonn\nam Rhein" , d"e\n'

    table, lines = load(tmp_path, text)

    assert table["town"] == ["Ulm, Donau", "Bonn\nam Rhein"]
    assert table["said"] == ['a "b", "c"', 'd"e']
    assert lines == [2, 3]


@pytest.mark.parametrize("size", [1, 2, 3, 7])
def test_quotes_after_blanks_are_found_across_block_boundaries(size):
    text = b' "a", "b, ""c""",  "d"\n  "e" ,f,  g "h"\n '
    shift = _QuoteShifter(",").convert

    parts = [shift(text[start : start + size]) for start in range(0, len(text), size)]

    assert b"".join([*parts, shift(b"")]) == b'"a","b, ""c""","d"\n"e" ,f,  g "h"\n '
