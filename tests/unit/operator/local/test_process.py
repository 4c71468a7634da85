import pytest
from sluice_core.local.process import last_error_line
from support.messages import assert_message


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", ""),
        ("one\ntwo\n\n", "two"),
        (
            "Traceback:\n  File x\nsluice.DigestError: model.pkl differs\nbye\n",
            "sluice.DigestError: model.pkl differs",
        ),
        ("\x1b[31m2026 [critical] cannot bind\x1b[0m\nexiting\n", "2026 [critical] cannot bind"),
        ("ValueError: first\nKeyError: 'second'\n", "KeyError: 'second'"),
    ],
)
def test_the_reason_is_the_last_line_that_names_an_error(tmp_path, text, reason):
    (tmp_path / "log").write_text(text)
    assert last_error_line(tmp_path / "log") == reason


def test_only_the_last_run_is_searched_for_the_reason(tmp_path):
    (tmp_path / "log").write_text("ValueError: old\nall is well\n")
    assert last_error_line(tmp_path / "log", start=len("ValueError: old\n")) == "all is well"


def test_a_missing_log_is_reported(tmp_path):
    assert_message(last_error_line(tmp_path / "log"))
