"""What `sluice ask` knows about a model's inputs before it reads a table."""

import pytest
from sluice.services.served_model import Answer, ServedModel
from sluice_cli.ask import Result, Row, _print_answers, describe_columns
from sluice_components.project.load import load_project
from sluice_components.project.template import commented_template
from sluice_kube.errors import SluiceError
from sluice_package.schema import ColumnType
from support.messages import raises


def test_input_types_come_from_the_model_and_timestamps_from_the_project(tmp_path):
    (tmp_path / "sluice.yaml").write_text(commented_template("loyal"))
    project = load_project(tmp_path / "sluice.yaml")
    datatypes = {"signed_up": "BYTES", "city": "BYTES", "age": "FP64"}
    types = [column.type for column in describe_columns(datatypes, project)]
    assert types == [ColumnType.TIMESTAMP, ColumnType.STRING, ColumnType.FLOAT]


def test_flagged_and_replaced_predictions_are_marked(capsys):
    marks = ({"flagged": False}, {"flagged": True}, {"flagged": True, "replaced": True})
    answers = (Answer(id="a", revision="r", outputs={"prediction": 1} | one) for one in marks)
    _print_answers([Result(row=Row(line="2", inputs=[]), answer=one) for one in answers])
    lines = capsys.readouterr().out.splitlines()[1:]
    assert [line.split()[2] for line in lines] == ["r", "(flagged)", "(replaced)"]


def test_each_class_of_any_revision_gets_a_probability_column(capsys):
    shares = ({"a": 0.25, "b": 0.75}, {"c": 0.9, "a": 0.1})
    outputs = ({"prediction": "b", "confidence": 1, "probabilities": one} for one in shares)
    answers = (Answer(id="i", revision="r", outputs=one) for one in outputs)
    _print_answers([Result(row=Row(line="2", inputs=[]), answer=one) for one in answers])
    header, first, second = (line.split()[3:-2] for line in capsys.readouterr().out.splitlines())
    assert header == ["probability_a", "probability_b", "probability_c"]
    assert (first, second) == (["0.25", "0.75"], ["0.1", "0.9"])


def test_the_user_is_sent_as_utf8():
    with ServedModel("http://127.0.0.1:1", "churn", user="Zoë") as model:
        assert (b"x-sluice-user", "Zoë".encode()) in model._client.headers.raw


@pytest.mark.parametrize("user", ["a\nb", " padded"])
def test_a_user_that_a_header_cannot_carry_is_refused(user):
    with raises(SluiceError, "InvalidUser", "--user"):
        ServedModel("http://127.0.0.1:1", "churn", user=user)
