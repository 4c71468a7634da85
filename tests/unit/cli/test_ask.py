"""What `sluice ask` knows about a model's inputs before it reads a table."""

import pytest
from sluice.services.serving.ask import (
    Question,
    Result,
    Row,
    _locate_table,
    describe_columns,
    format_cells,
)
from sluice_cli.main import app
from sluice_client import Prediction
from sluice_components.project.load import load_project
from sluice_components.project.template import commented_template
from sluice_package.schema import ColumnType
from support.messages import assert_message
from typer.testing import CliRunner


def test_input_types_come_from_the_model_and_timestamps_from_the_project(tmp_path):
    (tmp_path / "sluice.yaml").write_text(commented_template("loyal"))
    project = load_project(tmp_path / "sluice.yaml")
    datatypes = {"signed_up": "BYTES", "city": "BYTES", "age": "FP64"}
    types = [column.type for column in describe_columns(datatypes, project)]
    assert types == [ColumnType.TIMESTAMP, ColumnType.STRING, ColumnType.FLOAT]


def test_a_format_option_overrides_only_that_setting_of_the_project(tmp_path):
    (file := tmp_path / "sluice.yaml").write_text(commented_template("loyal"))
    project = load_project(file)
    source = project.source.model_copy(update={"encoding": "cp1251", "separator": ";"})
    options = {"name": "loyal", "url": "", "target": None, "table": "a.csv", "rows": 1}
    question = Question(**options, project=file, source={"encoding": "utf-16"})

    _, found = _locate_table(question, "a.csv", project.model_copy(update={"source": source}))

    assert (found.encoding, found.separator) == ("utf-16", ";")


def format_outputs(outputs):
    answers = (Prediction(prediction=1, request_id="a", outputs=one) for one in outputs)
    return format_cells([Result(row=Row(line="2", inputs=[]), answer=one) for one in answers])


def test_flagged_and_replaced_predictions_are_marked():
    marks = ({"flagged": False}, {"flagged": True}, {"flagged": True, "replaced": True})
    _, *rows = format_outputs({"prediction": 1} | one for one in marks)
    assert [row[1] for row in rows] == ["1", "1 (flagged)", "1 (replaced)"]


def test_each_class_of_any_revision_gets_a_probability_column():
    shares = ({"a": 0.25, "b": 0.75}, {"c": 0.9, "a": 0.1})
    outputs = ({"prediction": "b", "confidence": 1, "probabilities": one} for one in shares)
    header, first, second = (row[3:-2] for row in format_outputs(outputs))
    assert header == ("probability_a", "probability_b", "probability_c")
    assert (first, second) == (("0.25", "0.75", ""), ("0.1", "", "0.9"))


@pytest.mark.parametrize("user", ["a\nb", " padded"])
def test_a_user_that_a_header_cannot_carry_is_refused(user, tmp_path):
    result = CliRunner().invoke(app, ["ask", "churn", "--home", str(tmp_path), "--user", user])
    assert result.exception.code == "InvalidUser"
    assert_message(result.exception, "--user")
