"""Assertions about the problems of a project file."""

from sluice_components.errors import ProjectError, format_path

from support.messages import assert_message


def assert_problem(error: ProjectError, code: str, field: str, *names: object) -> None:
    """Assert that a field has a problem with this code, and check its line of the message."""
    __tracebackhide__ = True
    found = [(problem.code, format_path(problem.path)) for problem in error.problems]
    assert (code, field) in found, f"{code} at {field} is not among {found}"
    assert_message(str(error).splitlines()[found.index((code, field))], *names)
