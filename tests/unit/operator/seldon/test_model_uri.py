"""Model URIs, resolved by a real in-process MLflow and by faulty ones."""

import httpx
import pytest
from sluice_core.types import Revision
from sluice_kube.errors import SluiceError
from sluice_operator.backend.interface import ModelUnknownError, StorageUnknownError
from sluice_operator.backend.model_uri import (
    ModelUriResolver,
    parse_registry_uri,
    resolve_for_seldon,
    to_seldon_uri,
)
from support.messages import assert_message, raises
from support.models.mlflow_app import mlflow_in_process
from support.seldon.world import revision

URL = "http://127.0.0.1:5000"


def named(uri):
    return Revision(name="churn-00000000", uri=uri)


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    """Provide a resolver backed by MLflow's own handlers and a file-based store."""
    with mlflow_in_process(tmp_path_factory.mktemp("mlflow")) as mlflow:
        client = mlflow.client
        client.create_registered_model("churn")
        version = client.create_model_version("churn", "s3://bucket/churn/1")
        client.set_registered_model_alias("churn", "champion", version.version)
        client.create_model_version("churn", "file:///models/two%20words")
        client.create_model_version("churn", "mlflow-artifacts:/churn/3")
        storage = ModelUriResolver(URL, transport=httpx.WSGITransport(app=mlflow))
        yield storage
        storage.close()


@pytest.mark.parametrize(
    ("uri", "found"),
    [
        ("models:/churn/1", "s3://bucket/churn/1"),
        ("models:/churn@champion", "s3://bucket/churn/1"),
        ("models:/churn/2", "/models/two words"),
        ("s3://bucket/path", "s3://bucket/path"),
        ("gs://bucket/path", "gs://bucket/path"),
        ("file:///models/churn", "/models/churn"),
    ],
)
def test_a_model_is_found(registry, uri, found):
    assert registry.resolve(named(uri)) == found


@pytest.mark.parametrize(
    ("uri", "code", "names"),
    [
        ("models:/churn/77", "NotRegistered", ["RESOURCE_DOES_NOT_EXIST", "version=77"]),
        ("models:/nobody/1", "NotRegistered", ["nobody"]),
        ("models:/churn@nobody", "NotRegistered", ["alias nobody not found"]),
        ("models:/churn/3", "ProxiedArtifacts", ["--no-serve-artifacts"]),
        ("models:/churn/latest", "InvalidModelUri", ["models:/NAME/VERSION"]),
        ("models:/churn", "InvalidModelUri", ["models:/NAME/VERSION"]),
        ("models:/a/b/1", "InvalidModelUri", ["models:/NAME/VERSION"]),
        ("models:/churn@", "InvalidModelUri", ["models:/NAME/VERSION"]),
    ],
)
def test_an_unresolvable_model_is_reported_with_the_reason(registry, uri, code, names):
    with raises(ModelUnknownError, code, *names):
        resolve_for_seldon(registry.resolve, named(uri))


def test_without_a_registry_the_setting_is_named():
    with raises(ModelUnknownError, "RegistryNotConfigured", "SLUICE_MLFLOW_URL"):
        ModelUriResolver().resolve(named("models:/churn/1"))
    assert ModelUriResolver().resolve(revision("a")) == "s3://models/a"


def answering(status, text):
    transport = httpx.MockTransport(lambda request: httpx.Response(status, text=text))
    return ModelUriResolver(URL, transport=transport)


@pytest.mark.parametrize(
    ("status", "text"),
    [
        (200, "nonsense"),
        (200, "{}"),
        (200, "[]"),
        (200, '"well"'),
        (500, '{"error_code": "INTERNAL_ERROR"}'),
        (403, "Permission denied"),
        (429, "{}"),
        (502, "[]"),
        (302, ""),
    ],
)
@pytest.mark.parametrize("uri", ["models:/churn/1", "models:/churn@champion"])
def test_a_faulty_registry_gives_a_retryable_error(status, text, uri):
    with pytest.raises(StorageUnknownError, match=URL):
        answering(status, text).resolve(named(uri))


def test_an_unavailable_registry_gives_a_retryable_error():
    def away(request):
        raise httpx.ConnectError("refused")

    with raises(StorageUnknownError, "RegistryUnreachable", "refused"):
        ModelUriResolver(URL, transport=httpx.MockTransport(away)).resolve(named("models:/churn/1"))


def test_names_may_have_dots_and_spaces():
    assert parse_registry_uri("models:/my churn.v2/12").name == "my churn.v2"
    assert to_seldon_uri("/already/a/path") == "/already/a/path"


@pytest.mark.parametrize("status", [401, 500])
def test_registry_errors_do_not_show_the_password(status):
    refusing = httpx.MockTransport(lambda _: httpx.Response(status, json={"message": "no"}))
    storage = ModelUriResolver("http://ann:LowTide@mlflow:5000", refusing)
    with pytest.raises(SluiceError) as error:
        storage.resolve(Revision(name="churn-1", uri="models:/churn/1"))
    assert_message(error.value, "MLflow", "http://***@mlflow:5000")


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (httpx.Response(401, json={"detail": "token expired"}), "token expired"),
        (httpx.Response(403, json={"message": "token expired"}), "token expired"),
        (httpx.Response(403, text="Invalid Host header - possible DNS"), "--allowed-hosts"),
    ],
)
def test_a_refused_caller_is_no_fault_of_the_model(response, cause):
    resolver = ModelUriResolver(URL, transport=httpx.MockTransport(lambda _: response))
    with pytest.raises(StorageUnknownError, match=cause):
        resolver.resolve(named("models:/churn/1"))
