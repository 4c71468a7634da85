import pytest
from sluice_components.errors import RegistryUnavailableError
from sluice_components.retry import retry
from support.messages import assert_message


class Registry:
    """Away for some requests."""

    def __init__(self, away: int) -> None:
        self.away = away

    def ask(self) -> str:
        self.away -= 1
        if self.away >= 0:
            raise RegistryUnavailableError("http://mlflow: no answer")
        return "here"


def test_a_server_that_restarts_is_waited_for_and_told_of_at_once(capsys) -> None:
    waited = []
    assert retry(Registry(2).ask, RegistryUnavailableError, (5, 15, 30), waited.append) == "here"
    assert waited == [5, 15]
    first, second = capsys.readouterr().out.splitlines()
    assert_message(first, "http://mlflow: no answer", 5)
    assert_message(second, "http://mlflow: no answer", 15)


def test_outside_of_a_cluster_there_is_no_waiting(monkeypatch) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(RegistryUnavailableError):
        retry(Registry(1).ask, RegistryUnavailableError)
