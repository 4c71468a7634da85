"""`sluice package verify`: compares a package with its manifest and its registered digest."""

from pathlib import Path

from rich.markup import escape
from sluice.services.target import Target
from sluice_package.errors import DifferentContentError
from sluice_package.verify import Verification, verify

from sluice_cli.commands.options import Output
from sluice_cli.output import console, print_json, print_line


def verify_and_print(model: str, target: Target, workspace: Path, output: Output) -> bool:
    """Verify a package folder or a registered version, and return whether it is intact."""
    is_registered = model.startswith("models:")
    shown = model if is_registered else str(Path(model))
    found, advice = (
        _verify_version(model, target, workspace) if is_registered else (verify(model), "")
    )
    if output is Output.JSON:
        print_json({"digest": found.digest, "difference": found.difference})
    elif found.difference is None:
        console.print(f"{escape(shown)}: intact, {found.digest}")
    else:
        console.print(f"[red]{escape(f'{shown}: {found.difference}')}[/]")
        if advice:
            print_line(escape(advice))
    return found.difference is None


def _verify_version(model: str, target: Target, workspace: Path) -> tuple[Verification, str]:
    """Return the result, and how to repair the package if it is damaged."""
    from sluice.services.registry_access import open_registry  # noqa: PLC0415 - slow to import
    from sluice_components.predict.job import ModelChoice  # noqa: PLC0415 - slow to import
    from sluice_components.predict.model import open_model  # noqa: PLC0415 - slow to import
    from sluice_components.register.repair import advise_repair  # noqa: PLC0415 - slow to import

    with open_registry(target, workspace) as registry:
        version = registry.find_version(model)
        choice = ModelChoice(uri=version.source, digest=version.digest)
        try:
            with (
                advise_repair(version, registry.uri),
                open_model(choice, registry.uri) as (_, package),
            ):
                return Verification(digest=package.digest, difference=None), ""
        except DifferentContentError as error:
            # The message starts with the folder of the download, which no longer exists.
            problem = str(error).removeprefix(version.source).partition(": ")[2]
            difference, _, advice = problem.partition("; ")
            return Verification(digest=version.digest, difference=difference), advice
