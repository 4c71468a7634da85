"""When a local model server reports its interface."""

from contextlib import closing
from types import SimpleNamespace

import httpx
from sluice_operator.backend.local.model_servers import ModelServer, ModelServerConfig
from sluice_operator.rollout.model_interface import find_input_changes
from sluice_package.contract import Contract
from sluice_package.schema import Column, Schema
from support.models.packages import loan_package
from support.models.view_packages import debt_package
from support.rollout.specs import STABLE


def test_the_interface_never_lacks_its_outputs_during_a_start_or_a_restart(tmp_path):
    contract = Contract(input=Schema(columns=(Column(name="age", type="float"),)), target="y")
    (tmp_path / "sluice/schema.json").parent.mkdir(exist_ok=True)
    (tmp_path / "sluice/schema.json").write_text(contract.model_dump_json())
    pool = SimpleNamespace(acquire=lambda: 1, release=lambda _: None)
    config = ModelServerConfig(
        folder=tmp_path, ledger="", spool=tmp_path, runtime=None, resolve=None, pool=pool
    )
    server = ModelServer(config, "churn", STABLE)
    metadata = {"outputs": [{"name": "prediction", "datatype": "FP64"}]}
    server._client.close()
    server._client = httpx.Client(
        transport=httpx.MockTransport(lambda _: httpx.Response(200, json=metadata))
    )
    server._read_package(tmp_path)
    assert server.interface is None
    assert server.health().ready
    server._read_package(tmp_path)
    assert server.interface.outputs == {"prediction": "FP64"}
    server.close()


def test_revisions_are_compared_by_what_clients_send(tmp_path):
    def read_interface(seal):
        seal(folder := tmp_path / seal.__name__)
        pool = SimpleNamespace(acquire=lambda: 1, release=lambda _: None)
        config = ModelServerConfig(
            folder=tmp_path, ledger="", spool=tmp_path, runtime=None, resolve=None, pool=pool
        )
        with closing(ModelServer(config, "loans", STABLE)) as server:
            server._read_package(folder)
            return server._declared

    plain, with_view = read_interface(loan_package), read_interface(debt_package)
    assert [one.name for one in find_input_changes(plain, with_view)] == ["input/customer"]
    assert [one.name for one in find_input_changes(with_view, plain)] == ["input/amount"]
