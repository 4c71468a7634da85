import pytest
from sluice_core.errors import ModelNotFoundError
from sluice_core.types import Revision
from sluice_operator.backend.local.model_servers import resolve_path
from support.messages import raises


@pytest.mark.parametrize("uri", ["{}/my model", "file://{}/my%20model"])
def test_a_path_and_a_file_uri_resolve_to_the_folder(tmp_path, uri):
    (tmp_path / "my model").mkdir()
    revision = Revision(name="churn-a", uri=uri.format(tmp_path))
    assert resolve_path(revision) == tmp_path / "my model"


@pytest.mark.parametrize(
    ("uri", "code"),
    [("models:/churn/1", "UnsupportedModelUri"), ("/no/such/folder", "ModelNotFound")],
)
def test_an_unresolvable_uri_is_rejected_with_the_revision(uri, code):
    with raises(ModelNotFoundError, code, "churn-a", uri):
        resolve_path(Revision(name="churn-a", uri=uri))
