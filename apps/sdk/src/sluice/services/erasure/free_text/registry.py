"""Names the runs and versions in MLflow whose tags or descriptions have a subject."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from sluice_kube.errors import ClusterError

from sluice.services.erasure.free_text.search import TextSearch
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation

_REASON_TAG = "sluice.retraining.reason"
_WITH_DELETED = 3
"""MLflow's `ViewType.ALL`."""


def search_registry(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search the reasons of retrainings, and the outcomes of rollouts that versions record."""
    if not choose_installation(erasure.target).has_registry(erasure.workspace):
        return None
    from sluice_components.registry_file import RegistryFile  # noqa: PLC0415 - slow to import

    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow

    try:
        with open_registry(erasure.target, erasure.workspace, None) as registry:
            texts = RegistryFile(registry.uri).list_texts(_REASON_TAG)
            gaps = [
                f"the {field} of {title} may name a subject; edit or delete it in MLflow"
                for title, field, text in (
                    _list_texts(registry.connect()) if texts is None else texts
                )
                if search.test({field.rpartition(".")[2]: text})
            ]
    except ClusterError as error:
        if error.code != "ComponentNotInstalled":
            raise
        return None
    return search.report({}, gaps)


def _list_texts(client: Any) -> Iterator[tuple[str, str, str]]:
    for version in _list_pages(client.search_model_versions):
        title = f"models:/{version.name}/{version.version}"
        yield from ((title, f"tag {key}", text) for key, text in version.tags.items())
        yield title, "description", version.description
    for experiment in _list_pages(partial(client.search_experiments, _WITH_DELETED)):
        query = [experiment.experiment_id], f"tags.`{_REASON_TAG}` != ''", _WITH_DELETED
        for run in _list_pages(partial(client.search_runs, *query)):
            yield f"the run {run.info.run_id}", f"tag {_REASON_TAG}", run.data.tags[_REASON_TAG]


def _list_pages(fetch: Callable[..., Any]) -> Iterator[Any]:
    yield from (page := fetch())
    while page.token:
        yield from (page := fetch(page_token=page.token))
