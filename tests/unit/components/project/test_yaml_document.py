import pytest
from sluice_components.errors import ProjectError
from sluice_components.project.yaml_document import parse_value, read_document
from support.data.project_texts import write_project
from support.messages import assert_message, raises


def values(tmp_path, text):
    return read_document(write_project(tmp_path, text)).values


def test_plain_words_are_strings_as_in_yaml_1_2(tmp_path):
    read = values(tmp_path, "on: [no, on, y, off, 12:30]\n")

    assert read == {"on": ["no", "on", "y", "off", "12:30"]}


def test_integers_and_floats_are_parsed_in_common_notations(tmp_path):
    read = values(tmp_path, "a: [1e-3, 010, -7, .5, 1., +2, .inf, 1.5e3]\n")

    assert read["a"] == [0.001, 10, -7, 0.5, 1.0, 2, float("inf"), 1500.0]
    assert [type(number) for number in read["a"][:3]] == [float, int, int]


def test_true_and_false_are_the_only_booleans(tmp_path):
    assert values(tmp_path, "a: [true, False, yes]\n")["a"] == [True, False, "yes"]


def test_a_name_may_end_with_a_question_mark(tmp_path):
    read = values(tmp_path, "schema:\n- {name: Happy with us?, type: string}\n")

    assert read["schema"] == [{"name": "Happy with us?", "type": "string"}]


def test_a_syntax_error_names_line_and_column(tmp_path):
    file = write_project(tmp_path, "name: x\nsource: {path: a.csv\ntime: t\n")

    with raises(ProjectError, "InvalidYaml", "sluice.yaml:3:5: ", "expected ',' or '}'"):
        read_document(file)


def test_a_tab_indent_is_reported_with_its_position(tmp_path):
    file = write_project(tmp_path, "name: x\nsource:\n\tpath: a.csv\n")

    with raises(ProjectError, "InvalidYaml", "sluice.yaml:3:1: "):
        read_document(file)


@pytest.mark.parametrize("text", ["", "# nothing\n", "- a\n- b\n", "hello\n"])
def test_a_file_without_a_mapping_is_refused(tmp_path, text):
    file = write_project(tmp_path, text)

    with raises(ProjectError, "NotAMapping"):
        read_document(file)


def test_text_of_another_encoding_is_refused(tmp_path):
    file = tmp_path / "sluice.yaml"
    file.write_bytes("name: gr\xfcn\n".encode("latin-1"))

    with raises(ProjectError, "EncodingMismatch", "UTF-8"):
        read_document(file)


def test_a_folder_instead_of_the_file_is_refused(tmp_path):
    with raises(ProjectError, "UnreadableFile"):
        read_document(tmp_path)


def test_a_duplicate_key_is_found_at_any_depth(tmp_path):
    with pytest.raises(ProjectError) as caught:
        read_document(write_project(tmp_path, "a: 1\nb:\n- {c: 1, c: 2}\na: 2\n"))

    found = {problem.path: problem for problem in caught.value.problems}

    assert set(found) == {("a",), ("b", 0, "c")}
    assert found["a",].code == "DuplicateKey"
    assert_message(found["a",].message, 2)


def test_a_duplicate_key_in_a_value_is_refused():
    with pytest.raises(ProjectError, match="region: the key appears 2 times"):
        parse_value("{region: north, region: south}")


def test_a_key_may_override_a_merged_one(tmp_path):
    document = read_document(write_project(tmp_path, "a: &a {c: 1}\nb: {<<: *a, c: 2}\n"))

    assert document.values["b"] == {"c": 2}


def test_a_position_omits_path_segments_that_are_not_in_the_file(tmp_path):
    document = read_document(write_project(tmp_path, "split:\n  holdout: 2\n"))

    place = document.find_position(("split", "temporal", "holdout"))

    assert (place.line, place.column, place.path) == (2, 3, "split.holdout")
