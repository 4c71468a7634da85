"""Summarize the output of a failed step in one line."""

import pytest
from sluice_components.errors import ContractError
from sluice_components.step_failure import report_permanent_failure
from sluice_pipelines.errors import PipelineFailedError
from sluice_pipelines.pod.failure_reason import find_failure_in_log
from support.messages import assert_message

FRAMES = [
    "    Traceback (most recent call last):",
    '      File "executor.py", line 3, in <module>',
    "        run()",
]


def find_error_in_log(lines):
    return find_failure_in_log(lines).message


def test_our_own_errors_are_reported_by_their_message_alone():
    lines = [*FRAMES, "    sluice_components.errors.TargetError: one class only", "    "]
    assert find_error_in_log(lines) == "one class only"
    assert find_failure_in_log(lines).code == "Target"


def test_the_code_that_a_step_raised_survives_its_log(monkeypatch, capsys):
    monkeypatch.setenv("_KFP_RUNTIME", "true")
    with pytest.raises(ContractError), report_permanent_failure():
        raise ContractError("80% of the rows", code="TooManyQuarantined")
    raised = "    sluice_components.errors.ContractError: 80% of the rows"
    failure = find_failure_in_log([*capsys.readouterr().err.splitlines(), *FRAMES, raised])
    assert (failure.code, failure.cause.code) == ("Contract", "TooManyQuarantined")


def test_a_message_of_several_lines_is_kept_whole():
    lines = [*FRAMES, "    sluice_components.errors.SourceError: no file", "    look again", "    "]
    assert find_error_in_log(lines) == "no file look again"


def test_other_errors_are_reported_with_their_type():
    assert (
        find_error_in_log([*FRAMES, "    numpy.linalg.LinAlgError: singular"])
        == "LinAlgError: singular"
    )


def test_the_last_error_of_a_chain_is_used():
    first = [*FRAMES, "    ValueError: deep down", "    "]
    assert (
        find_error_in_log([*first, *FRAMES, "    sluice_components.errors.JoinError: top"]) == "top"
    )


def test_a_step_that_was_killed_is_quoted():
    failure = find_failure_in_log(["    reading rows", "", "    "])
    assert failure.code == "StepKilled"
    assert_message(failure.message, "reading rows")


@pytest.mark.parametrize(
    ("error", "code"),
    [
        ("OSError: [Errno 28] Error writing bytes to file", "StepFailed"),
        ("OSError: [Errno 28] No space left on device", "DiskFull"),
        ("sqlite3.OperationalError: database or disk is full", "DiskFull"),
        ("numpy._core._exceptions._ArrayMemoryError: Unable to allocate 9 GiB", "OutOfMemory"),
        ("pyarrow.lib.ArrowMemoryError: malloc of size 64 failed", "OutOfMemory"),
    ],
)
def test_insufficient_machine_resources_are_reported_with_a_remedy(error, code):
    failure = find_failure_in_log([*FRAMES, f"    {error}"])
    assert failure.code == code
    assert_message(failure.message, error.rpartition(".")[2])


def test_the_message_names_step_reason_and_log():
    failed = PipelineFailedError("train", "one class only", "logs/train.log")
    assert_message(failed, "train", "one class only", "logs/train.log")
