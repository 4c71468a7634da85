"""Online predictions while the local model server starts."""

import json
import os

import pandas as pd
import pytest
import sluice
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import hold_lock
from support.cli.forwarded_installation import serve_wsgi
from werkzeug import Request, Response

ROW = pd.DataFrame({"a": [1.0]})


@pytest.fixture
def client(tmp_path, monkeypatch):
    """A client whose router has no ready model server for the first two requests."""
    monkeypatch.setattr("sluice.services.serving.served_model.RETRIES", 0)
    statuses = iter([503, 503])

    @Request.application
    def router(request):
        if status := next(statuses, None):
            return Response(json.dumps({"error": "no model server is ready yet"}), status)
        inputs, outputs = [{"name": "a", "datatype": "FP64"}], [{"name": "prediction", "data": [1]}]
        return Response(json.dumps({"outputs": outputs} if request.data else {"inputs": inputs}))

    home = Home(root=tmp_path)
    with serve_wsgi(router) as url, hold_lock(home):
        port = int(url.rpartition(":")[2])
        home.endpoint.write_text(json.dumps({"port": port, "pid": os.getpid()}))
        yield sluice.Client(home=tmp_path)


@pytest.mark.slow
def test_a_prediction_waits_for_a_model_server_that_is_starting(client):
    assert client.predict("churn", ROW).prediction.tolist() == [1]
