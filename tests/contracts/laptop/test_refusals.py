"""What people mistype: exit status 1, a message that names it, and no traceback."""

import pytest
from sluice_operator.api.load import parse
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
    """Nothing is up: what people mistype is refused before anything is asked."""
    return Laptop(folder=tmp_path, in_process=True)


@pytest.fixture
def applied(laptop) -> Laptop:
    """A deployment is wanted, and nothing has happened yet."""
    laptop.home.apply(parse(laptop.document(laptop.folder, strategy={"type": "Immediate"})))
    return laptop


def refused(laptop: Laptop, *words: str) -> str:
    """What a command that must fail says."""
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
def test_a_wrong_deployment_is_refused_by_its_field_and_not_remembered(laptop, spec, error):
    file = laptop.write(laptop.document(laptop.folder / "package", **spec))
    said = refused(laptop, "apply", "-f", file)
    assert f"{file}: " in said
    assert_error(said, *error)
    assert list(laptop.home.deployments()) == []


def test_every_problem_is_told_at_once(laptop):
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
def test_a_file_that_is_no_deployment_is_named(laptop, content, error):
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
def test_an_unknown_deployment_is_named_beside_those_that_exist(applied, words):
    assert_error(refused(applied, *words), "DeploymentNotFound", "lones", "loans")


def test_an_unknown_attempt_cannot_be_replayed(applied):
    said = refused(applied, "rollout", "replay", "loans", "--attempt", "7")
    assert_error(said, "AttemptNotFound", "loans", " 7")


def test_a_deployment_that_nobody_has_looked_at_says_what_to_run(applied):
    assert_error(refused(applied, "rollout", "get", "loans"), "NotReconciled", "`sluice up`")
    assert_error(refused(applied, "rollout", "pause", "loans"), "NoRevision", "pause")


def test_apply_without_an_installation_is_remembered_and_says_so(laptop):
    document = laptop.document(laptop.folder / "package", strategy={"type": "Immediate"})
    said = laptop.sluice("apply", "-f", laptop.write(document))
    assert_message(said, "modeldeployment/loans", "`sluice up`")
    assert list(laptop.home.deployments()) == ["loans"]
