"""Every command that a doctor finding may suggest, filled in with the objects of a release."""

from collections.abc import Iterator
from inspect import getmembers, isfunction, signature

from sluice.services.doctor.suggested_commands import SuggestedCommands

from support.cli.page_command import Command

GIVEN = {
    "kind": "deployments",
    "name": "sluice-ledger",
    "verb": "get",
    "resource": "pods",
    "of": "deployment/sluice-ledger",
    "service": "sluice-ledger",
    "port": 8080,
    "keys": ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    "chart": "sluice",
}


def commands_of_doctor(suggested: SuggestedCommands) -> Iterator[Command]:
    """One command for each method, with the arguments that it needs."""
    cluster_scoped = {"kind": "namespace", "name": suggested.namespace}
    for name, method in getmembers(SuggestedCommands, isfunction):
        if not name.startswith("_"):
            parameters = signature(method).parameters.items()
            wanted = [key for key, one in parameters if one.default is one.empty]
            values = GIVEN | (cluster_scoped if name.endswith("_cluster_scoped") else {})
            values |= {"name": "new-secret"} if name == "secret" else {}
            given = {key: values[key] for key in wanted if key not in {"self", "options"}}
            yield Command(source=f"doctor, {name}", text=getattr(suggested, name)(**given))
