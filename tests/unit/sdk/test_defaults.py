"""A command and its Python method have the same defaults."""

import inspect
import pkgutil

import pytest
import sluice

COMMANDS = {
    "collect_garbage": "storage:gc",
    "doctor": "doctor:doctor",
    "import_model": "package:make_package",
    "plan": "rollout_plan:plan",
    "prune_features": "features:prune",
    "rehearse": "rehearse:rehearse",
    "verify_backup": "backup:verify",
}


def read_defaults(function):
    parameters = inspect.signature(function).parameters.values()
    return {
        one.name: one.default for one in parameters if one.default and one.default is not one.empty
    }


@pytest.mark.parametrize("method", COMMANDS)
def test_a_method_has_the_defaults_of_its_command(method):
    command = read_defaults(pkgutil.resolve_name(f"sluice_cli.commands.{COMMANDS[method]}"))
    own = read_defaults(getattr(sluice.Client, method))
    assert own
    assert own == {name: command[name] for name in own}
