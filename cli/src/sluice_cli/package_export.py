"""`sluice package export`: finds the package, writes the bundle, and states its size."""

from dataclasses import asdict
from pathlib import Path

from rich.markup import escape
from sluice.services.registry_access import Registry
from sluice_components.credentials import hide_passwords
from sluice_components.errors import ExportError
from sluice_components.export.edge import export_edge, name_bundle
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import REGISTRY_PREFIX, open_model
from sluice_components.table.file import format_size
from sluice_package.package import ModelPackage

from sluice_cli.commands.options import Output
from sluice_cli.output import err_console, print_json, print_line


def export_bundle(model: str, to: Path | None, registry: Registry, output: Output) -> None:
    """Write the edge bundle of a package folder or a registered version."""
    if not model:
        raise ExportError(
            "no model specified; pass a package folder or models:/NAME/NUMBER",
            code="MissingArgument",
        )
    if registry.installation:
        registry.find_version(model)  # for an error that names the cluster
    opened = open_model(ModelChoice(uri=model), registry.uri)
    with err_console.status("exporting"), opened as (found, package):
        uri = hide_passwords(found.uri)
        try:
            bundle = export_edge(package, to or Path(name_bundle(_find_name(uri, package))))
        except ExportError as error:
            raise ExportError(f"{uri}: {error}", code=error.code) from error
    if output is Output.JSON:
        print_json({"model": uri, **asdict(bundle)})
        return
    sizes = f"{format_size(bundle.total_bytes)} (model: {format_size(bundle.model_bytes)})"
    print_line(escape(f"{bundle.folder}: edge bundle of {uri}, {sizes}"))
    print_line(bundle.digest)
    print_line(
        escape(f"the bundle requires onnxruntime and numpy; see {bundle.folder / 'README.md'}")
    )


def _find_name(uri: str, package: ModelPackage) -> str:
    if uri.startswith(REGISTRY_PREFIX):
        return uri.split("/")[1]
    project = package.lineage.get("parameters", {}).get("values", {})
    return str(project.get("name", package.folder.name))
