"""Online predictions while the local model server starts."""

import json
import os

import pandas as pd
import pytest
import sluice
from sluice.services.messages.stored_text import omit_row_number
from sluice_operator.laptop.home import Home
from sluice_operator.laptop.lock import hold_lock
from sluice_package.portable.problems import format_row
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


def test_an_error_about_the_only_row_of_a_request_loses_its_number():
    assert omit_row_number(f"age: {format_row(0)}17 is too low") == "age: 17 is too low"
