"""User errors give exit status 1, a message that names the error, and no traceback."""

import pytest
from sluice_core.api.load import parse
from support.cli.printed import assert_error
from support.local.world import ERRORS, Laptop, canary
from support.messages import assert_message

FALLING = {"strategy": canary({"setWeight": 50}, {"setWeight": 10}), "gates": [ERRORS]}
UNKNOWN_GATE = {
    "strategy": canary({"setWeight": 10}, {"analysis": {"gates": ["erors"]}}),
    "gates": [ERRORS],
}
UNKNOWN_FIELD = {"strategy": canary({"setWieght": 10}), "gates": [ERRORS]}
SEVERAL = {"strategy": canary({"setWeight": 50}, {"setWeight": 10}), "gates": []}


@pytest.fixture
def laptop(tmp_path) -> Laptop:
    """Nothing is running, because invalid input is rejected before any request."""
    return Laptop(folder=tmp_path, in_process=True)


@pytest.fixture
def applied(laptop) -> Laptop:
    """A deployment that has been applied but not yet reconciled."""
    laptop.home.apply(parse(laptop.document(laptop.folder, strategy={"type": "Immediate"})))
    return laptop


def refused(laptop: Laptop, *words: str) -> str:
    """Run a command that must fail and return its output."""
    ran = laptop.run(*words)
    assert ran.code == 1, f"{ran}"
    assert ran.err.startswith("sluice: ")
    assert "Traceback" not in ran.err + ran.out
    return ran.err


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        (FALLING, ("RuleViolation", "spec.strategy.steps[1].setWeight", 10, 50)),
        (UNKNOWN_GATE, ("RuleViolation", "steps[1].analysis.gates", "'erors'", "errors")),
        (UNKNOWN_FIELD, ("UnknownField", "spec.strategy.steps[0].setWieght", "setWeight")),
    ],
    ids=["falling-weights", "unknown-gate", "unknown-field"],
)
def test_an_invalid_deployment_is_rejected_with_its_field_and_not_stored(laptop, spec, error):
    file = laptop.write(laptop.document(laptop.folder / "package", **spec))
    said = refused(laptop, "apply", "-f", file)
    assert f"{file}: " in said
    assert_error(said, *error)
    assert list(laptop.home.deployments()) == []


def test_all_problems_are_reported_at_once(laptop):
    said = refused(laptop, "apply", "-f", laptop.write(laptop.document(laptop.folder, **SEVERAL)))
    assert_message(said, "spec.strategy.steps[1].setWeight", "spec.gates")


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (None, ("UnreadableFile", "No such file")),
        (b"spec: [", ("InvalidYaml",)),
        (b"\xff\xfe\x00", ("InvalidEncoding", "UTF-8")),
        (b"", ("NotAnObject", "ModelDeployment")),
    ],
    ids=["absent", "no-yaml", "binary", "empty"],
)
def test_a_file_that_is_not_a_deployment_is_reported(laptop, content, error):
    file = laptop.folder / "wanted.yaml"
    if content is not None:
        file.write_bytes(content)
    said = refused(laptop, "apply", "-f", str(file))
    assert_error(said, *error)
    assert str(file) in said or content == b""


@pytest.mark.parametrize(
    "words",
    [
        ("rollout", "get", "lones"),
        ("rollout", "undo", "lones"),
        ("delete", "lones"),
    ],
    ids=" ".join,
)
def test_an_unknown_deployment_is_reported_with_the_existing_ones(applied, words):
    assert_error(refused(applied, *words), "DeploymentNotFound", "lones", "loans")


def test_an_unknown_attempt_cannot_be_replayed(applied):
    said = refused(applied, "rollout", "replay", "loans", "--attempt", "7")
    assert_error(said, "AttemptNotFound", "loans", " 7")


def test_an_unreconciled_deployment_is_reported_with_the_command_to_run(applied):
    assert_error(refused(applied, "rollout", "get", "loans"), "NotReconciled", "`sluice up`")
    assert_error(refused(applied, "rollout", "pause", "loans"), "NoRevision", "pause")


def test_apply_without_an_installation_is_stored_with_a_notice(laptop):
    document = laptop.document(laptop.folder / "package", strategy={"type": "Immediate"})
    said = laptop.sluice("apply", "-f", laptop.write(document))
    assert_message(said, "modeldeployment/loans", "`sluice up`")
    assert list(laptop.home.deployments()) == ["loans"]
