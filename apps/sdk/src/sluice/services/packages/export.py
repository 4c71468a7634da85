"""Exports a package as an edge bundle."""

from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_base.text import format_size
from sluice_components.errors import ExportError
from sluice_components.export.edge import EdgeBundle, export_edge, name_bundle
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import REGISTRY_PREFIX, open_model
from sluice_package.package import ModelPackage

from sluice.services.installation.registry import Registry


def export_model(model: str, to: Path | None, registry: Registry) -> tuple[str, EdgeBundle]:
    """Export a package folder or a registered version, and return its exact URI and the bundle."""
    if not model:
        raise ExportError(
            "no model specified",
            hint="pass a package folder or models:/NAME/NUMBER",
            code="MissingArgument",
        )
    if registry.installation:
        registry.find_version(model)  # for an error that names the cluster
    with open_model(ModelChoice(uri=model), registry.uri) as (found, package):
        uri = hide_passwords(found.uri)
        return uri, export_package(package, uri, to)


def export_package(package: ModelPackage, uri: str, to: Path | None) -> EdgeBundle:
    """Write the edge bundle of a package. The default folder is named after the model."""
    try:
        return export_edge(package, to or Path(name_bundle(_find_name(uri, package))))
    except ExportError as error:
        raise ExportError.wrap(error, f"{uri}: ") from error


def describe_bundle(uri: str, bundle: EdgeBundle) -> list[str]:
    """Return the size, digest and requirements of a bundle as lines of text."""
    sizes = f"{format_size(bundle.total_bytes)} (model: {format_size(bundle.model_bytes)})"
    return [
        f"{bundle.folder}: edge bundle of {uri}, {sizes}",
        bundle.digest,
        f"the bundle requires onnxruntime and numpy; see {bundle.folder / 'README.md'}",
    ]


def _find_name(uri: str, package: ModelPackage) -> str:
    if uri.startswith(REGISTRY_PREFIX):
        return uri.split("/")[1]
    project = package.lineage.get("parameters", {}).get("values", {})
    return str(project.get("name", package.folder.name))
