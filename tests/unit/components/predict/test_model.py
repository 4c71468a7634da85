"""Which model a deployment name resolves to."""

import pytest
from sluice_components.predict.model import choose_stable
from sluice_core.api.status import PinnedRevision


@pytest.mark.parametrize(("uri", "chosen"), [("models:/loans/3",) * 2, ("", "s3://models/3")])
def test_a_stable_revision_with_an_alias_resolves_to_the_pinned_package(uri, chosen):
    pinned = PinnedRevision(name="loans-1", source="s3://models/3", uri=uri)
    status = {
        "stable": {"name": "loans-1", "uri": "models:/loans@challenger"},
        "registry": {"pinned": [pinned.model_dump(by_alias=True)]},
    }
    deployment = {"metadata": {"name": "loans", "namespace": "ml"}, "status": status}
    assert choose_stable(deployment).uri == chosen
