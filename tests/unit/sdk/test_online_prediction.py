"""Online predictions while the local model server starts."""

import json
import os
import time

import pandas as pd
import pytest
import sluice
from sluice.services.messages.python_wording import omit_row_number
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from sluice_package.portable.problems import format_row
from support.cli.forwarded_installation import serve_wsgi
from werkzeug import Request, Response

ROW = pd.DataFrame({"a": [1.0]})


@pytest.fixture
def overlaps():
    """For each request, how many others the router was handling when it arrived."""
    return []


@pytest.fixture
def client(tmp_path, monkeypatch, overlaps):
    """A client whose router has no ready model server for the first two requests."""
    monkeypatch.setattr("sluice.services.serving.served_model.RETRIES", 0)
    statuses, running = iter([503, 503]), []

    @Request.application
    def router(request):
        if status := next(statuses, None):
            return Response(json.dumps({"error": "no model server is ready yet"}), status)
        overlaps.append(len(running))
        running.append(request)
        time.sleep(0.01)
        running.pop()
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


@pytest.mark.slow
def test_a_table_is_sent_row_by_row_so_that_mirrored_copies_do_not_queue_up(client, overlaps):
    assert len(client.predict("churn", pd.concat([ROW] * 12))) == 12
    assert not any(overlaps)


def test_an_error_about_the_only_row_of_a_request_loses_its_number():
    assert omit_row_number(f"age: {format_row(0)}17 is too low") == "age: 17 is too low"
