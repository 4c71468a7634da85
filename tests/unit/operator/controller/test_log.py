"""Log lines: in JSON format, each is one object that names its deployment."""

import json
import logging
import sys

import pytest
from sluice_core.controller.log import JsonFormatter, configure_logging, log_fields
from support.operator.world import KEY, NAME, NAMESPACE, OperatorWorld


@pytest.fixture
def restored():
    """Restore the root logger after the test."""
    root = logging.getLogger()
    before = root.handlers[:], root.level
    yield root
    root.handlers[:], root.level = before


def line(**changes):
    record = logging.LogRecord("sluice", logging.INFO, __file__, 1, "%s is up", ("Envoy",), None)
    vars(record).update(changes)
    return json.loads(JsonFormatter().format(record))


def test_a_line_has_its_time_level_logger_and_message():
    plain = line(created=0.0)
    assert plain == {
        "time": "1970-01-01T00:00:00.000+00:00",
        "level": "INFO",
        "logger": "sluice",
        "message": "Envoy is up",
    }


def test_a_line_about_a_deployment_has_namespace_and_deployment_fields():
    plain = line(**log_fields(("shop", "churn")))
    assert (plain["namespace"], plain["deployment"]) == ("shop", "churn")


def test_an_exception_is_logged_on_the_same_line():
    try:
        json.loads("{")
    except json.JSONDecodeError:
        text = JsonFormatter().format(
            logging.LogRecord("sluice", logging.ERROR, "", 1, "bug", (), sys.exc_info())
        )
    assert "\n" not in text
    assert "JSONDecodeError" in json.loads(text)["exception"]


@pytest.mark.parametrize(("form", "is_json"), [("json", True), ("text", False)])
def test_the_log_format_follows_the_setting(restored, form, is_json, capsys):
    configure_logging(form, "WARNING")
    logging.getLogger("sluice.test").warning("too late", extra=log_fields(("shop", "churn")))
    logging.getLogger("sluice.test").info("not worth a line")
    (written,) = capsys.readouterr().err.splitlines()
    assert written.startswith("{") is is_json
    assert "too late" in written


@pytest.mark.parametrize("form", ["json", "text"])
def test_a_message_cannot_inject_log_lines_or_leak_a_password(restored, form, capsys):
    configure_logging(form, "INFO")
    said = "by ann\n2026-01-01 ERROR all is lost\x1b[2J; http://ann:LowTide@mlflow/ is away"
    try:
        int(said)
    except ValueError:
        logging.getLogger("sluice.test").exception("Refused: %s", said)
    written = capsys.readouterr().err
    assert "LowTide" not in written
    assert "\x1b" not in written
    assert "by ann\\n2026" in written.splitlines()[0]


def test_libraries_do_not_log_at_info_level(restored):
    configure_logging("json", "DEBUG")
    assert not logging.getLogger("kopf").isEnabledFor(logging.INFO)
    assert logging.getLogger("sluice_operator").isEnabledFor(logging.DEBUG)


def test_a_failed_observation_is_logged_with_its_deployment(caplog):
    operator = OperatorWorld()
    operator.apply("s3://models/v1")
    operator.world.router_down = True
    operator.run(3)
    error = operator.world.observe(NAME).error
    assert error
    told = [record for record in caplog.records if error in record.getMessage()]
    assert told
    assert {(record.namespace, record.deployment) for record in told} == {KEY}
    assert KEY == (NAMESPACE, NAME)
