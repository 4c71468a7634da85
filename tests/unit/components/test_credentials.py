import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from sluice_base.masking import hide_passwords
from sluice_components.credentials import find_passwords, read_secret_files
from sluice_components.errors import RegistrationError, RegistryUnavailableError, SecretError
from sluice_components.registry import connect
from support.messages import assert_message, raises
from support.serving.process import free_ports


def test_credentials_in_urls_are_hidden() -> None:
    told = "GET https://ann:pass@mlflow.example:5000/api, s3://key:x@bucket and a@b.example"
    assert hide_passwords(told) == (
        "GET https://***@mlflow.example:5000/api, s3://***@bucket and a@b.example"
    )


def test_credentials_are_located_in_nested_structures() -> None:
    value = {"a": [{"b": "http://u:p@h"}], "c": "http://h/x@y", "d": ("ftp://u@h",)}
    assert list(find_passwords(value)) == ["a[0].b", "d[0]"]


def test_a_password_may_contain_an_at_sign() -> None:
    assert hide_passwords("at https://ann:p@ss@host/x") == "at https://***@host/x"


@pytest.mark.parametrize("scheme", ["wasb", "wasbs", "abfs", "abfss"])
def test_an_azure_container_name_is_not_a_credential(scheme) -> None:
    address = f"{scheme}://models@shop.blob.core.windows.net/sluice"
    assert hide_passwords(address) == address
    assert not list(find_passwords({"artifacts": address}))


def test_a_password_may_be_read_from_a_file(monkeypatch, tmp_path) -> None:
    (tmp_path / "password").write_text("sesame\n")
    monkeypatch.setenv("MLFLOW_TRACKING_PASSWORD", "")
    monkeypatch.setenv("MLFLOW_TRACKING_PASSWORD_FILE", str(tmp_path / "password"))
    read_secret_files()
    assert os.environ["MLFLOW_TRACKING_PASSWORD"] == "sesame"
    (tmp_path / "password").unlink()
    with raises(SecretError, "UnreadableSecret", "MLFLOW_TRACKING_PASSWORD_FILE"):
        read_secret_files()


def test_an_unavailable_registry_is_reported_immediately_without_credentials(free_port) -> None:
    with pytest.raises(RegistryUnavailableError) as error:
        connect(f"http://ann:sesame@127.0.0.1:{free_port}")
    said = str(error.value)
    assert_message(said, f"http://***@127.0.0.1:{free_port}", mask=[r"(?<=Errno )\d+"])
    assert "refused" in said
    assert "sesame" not in said
    assert "MLFLOW_HTTP_REQUEST_MAX_RETRIES" not in os.environ


def test_failed_authentication_is_not_reported_as_an_unavailable_registry() -> None:
    class Closed(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_error(401)

        def do_POST(self) -> None:
            self.send_error(401)

        def log_message(self, *_) -> None:
            """Suppress logging."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Closed) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with raises(
            RegistrationError, "AuthenticationFailed", mask=[r"\(API request.*\)"]
        ) as error:
            connect(f"http://127.0.0.1:{server.server_port}")
        server.shutdown()
    assert not isinstance(error.value, RegistryUnavailableError)


@pytest.fixture
def free_port() -> int:
    """A port on which nothing listens."""
    return free_ports(1)[0]
