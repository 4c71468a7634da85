"""A message keeps its commands and options on the way to a front end."""

import ast
import json
import pickle
from string import Formatter

import pytest
from sluice_base.errors import CodedError, InvalidValueError, load_error
from sluice_base.text import USE_CLUSTER, Text, format_part, get_text, join_names, join_texts
from support.house import ROOT

HINT = Text("run {sluice up}, pass {--home DIR}, or {}", USE_CLUSTER)
ERROR = CodedError("not running", code="NotRunning", hint=HINT, params={"home": "a"})


def list_advice(text):
    return [format_part(part) for part in text.parts if not isinstance(part, str)]


@pytest.mark.parametrize(
    "carry",
    [
        lambda: "a: " + HINT + ".",
        lambda: join_texts("; ", ["a", HINT]),
        lambda: Text("a: {}", ERROR),
        lambda: get_text(InvalidValueError.wrap(ERROR, "a: ")),
        lambda: get_text(pickle.loads(pickle.dumps(ERROR))),
        lambda: get_text(load_error(json.loads(json.dumps(ERROR.to_dict())))),
    ],
)
def test_the_parts_survive(carry):
    assert list_advice(carry()) == ["`sluice up`", "--home DIR", "add -n NAMESPACE"]


def test_a_value_is_formatted_but_not_parsed():
    text = Text("{!r} has {:,} {{rows}}", "{--home} {}", 1000)
    assert (text, list_advice(text)) == ("'{--home} {}' has 1,000 {rows}", [])


def test_a_wrapped_error_keeps_its_fields():
    wrapped = InvalidValueError.wrap(ERROR, "a.yaml: ")
    assert vars(wrapped) == vars(ERROR) | {"problem": "a.yaml: not running"}


def test_every_template_has_a_value_for_each_field():
    files = [*ROOT.glob("*/src/**/*.py"), *ROOT.glob("*/*/src/**/*.py")]
    sources = [text for file in files if "sluice_base.text" in (text := file.read_text())]
    nodes = (node for source in sources for node in ast.walk(ast.parse(source)))
    calls = [
        one for one in nodes if isinstance(one, ast.Call) and getattr(one.func, "id", "") == "Text"
    ]
    assert calls
    for template, *values in (call.args for call in calls):
        assert not isinstance(template, ast.JoinedStr), ast.unparse(template)
        if isinstance(template, ast.Constant):
            fields = [field for _, field, _, _ in Formatter().parse(template.value)]
            assert fields.count("") == len(values), template.value
            assert all(one.startswith(("-", "sluice ")) for one in fields if one), template.value


@pytest.mark.parametrize(("names", "text"), [("abc", "a, b, c"), ("abcd", "a, b and 2 more")])
def test_a_list_names_a_single_remaining_item(names, text):
    assert join_names(names, 2) == text
