import pytest
import yaml
from sluice_core.yaml_loader import (
    USER_FILE_LIMITS,
    YamlLimitError,
    YamlLimits,
    load_yaml_documents,
)
from support.messages import raises

MAX_DEPTH = 100


def swelling(levels: int) -> str:
    """Each line expands to nine copies of the line before."""
    first = "l0: &l0 [1, 2, 3, 4, 5, 6, 7, 8, 9]\n"
    rest = (f"l{n}: &l{n} [{', '.join([f'*l{n - 1}'] * 9)}]\n" for n in range(1, levels))
    return first + "".join(rest)


def test_aliases_are_expanded() -> None:
    assert load_yaml_documents("a: &a {x: 1}\nb: *a\n---\nc: [2]") == (
        {"a": {"x": 1}, "b": {"x": 1}},
        {"c": [2]},
    )


@pytest.mark.parametrize(
    ("text", "code", "names"),
    [
        (swelling(12), "TooManyYamlValues", ("line 6", "500,000")),
        (f"{swelling(12)}merged:\n  <<: *l11\n", "TooManyYamlValues", ("500,000",)),
        ("a: &a\n  b:\n  - *a\n", "RecursiveYamlAlias", ("line 3", "*a")),
        ("a: " + "{b: " * MAX_DEPTH + "}" * MAX_DEPTH, "YamlTooDeep", ("line 1", 100)),
        ("a: " + "9" * 5000, "InvalidYamlValue", (4300,)),
        ("born: 1999-02-31", "InvalidYamlValue", ("day ",)),
    ],
    ids=["aliases", "merge", "recursive", "deep", "number", "date"],
)
def test_input_over_a_limit_is_rejected_with_one_line(text, code, names) -> None:
    with raises(YamlLimitError, code, *names, mask=["Exceeds the limit.*", "day .*"]) as error:
        load_yaml_documents(text)
    assert "\n" not in str(error.value)


def test_a_long_text_is_rejected_before_it_is_parsed() -> None:
    with raises(YamlLimitError, "YamlTooLong", 12, 10):
        load_yaml_documents("[" * 12, YamlLimits(characters=10, values=10))


def test_the_anchors_of_one_document_are_unknown_in_the_next() -> None:
    with pytest.raises(yaml.YAMLError, match="undefined alias"):
        load_yaml_documents("a: &a [1]\n---\nb: *a")


def test_the_limits_are_above_the_widest_tables() -> None:
    columns = "".join(f"- {{name: c{n}, type: float, nullable: true}}\n" for n in range(3000))
    (read,) = load_yaml_documents(f"schema:\n{columns}")
    assert len(read["schema"]) == 3000
    assert len(columns) < USER_FILE_LIMITS.characters / 10


@pytest.mark.parametrize(
    "text",
    [
        "spec:\n  model: {uri: a}\n  model: {uri: b}\n",
        "gates:\n- model: 1\n  'model': 2\n",
        "--- {a: 1}\n--- {model: 1,\n  model: 2}\n",
    ],
    ids=["nested", "in a list", "second document"],
)
def test_a_repeated_key_is_rejected_with_both_lines(text) -> None:
    with pytest.raises(yaml.MarkedYAMLError, match="'model' is already set on line 2") as error:
        load_yaml_documents(text)
    assert error.value.problem_mark.line + 1 == 3


def test_a_key_may_override_a_merged_one() -> None:
    (read,) = load_yaml_documents("a: &a {x: 1, y: 1}\nb: &b {<<: *a, x: 2}\nc: {<<: *b, y: 3}")
    assert (read["b"], read["c"]) == ({"x": 2, "y": 1}, {"x": 2, "y": 3})
