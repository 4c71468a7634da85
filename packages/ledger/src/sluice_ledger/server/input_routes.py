"""The routes that expose `InputStore`. Only `review` and `explain` can read inputs."""

from fastapi.responses import Response

from sluice_ledger import api_types
from sluice_ledger.recorded_inputs import (
    InputBlock,
    RecordedPage,
    RecordingPolicy,
    RecordingStatus,
)
from sluice_ledger.server.auth import Scope
from sluice_ledger.server.handling import (
    Application,
    Cursor,
    Named,
    Namespace,
    encode_response,
)

_COUNT_SCOPES = (Scope.WRITE, Scope.READ, Scope.MONITOR, Scope.REVIEW, Scope.RECORD, Scope.AUDIT)


def add_input_routes(app: Application) -> None:
    """Add the routes of recorded inputs to the application."""

    @app.add("POST", api_types.RECORDING, Scope.OPERATE)
    def set_recording(body: api_types.RecordingIn, namespace: Namespace = "") -> RecordingStatus:
        policy = RecordingPolicy(**dict(body.policy)) if body.policy else None
        app.ledger(namespace).set_recording(body.deployment, policy)
        return app.ledger(namespace).read_recording(body.deployment)

    @app.add("POST", api_types.INPUTS, Scope.WRITE)
    def append_inputs(body: api_types.InputsIn, namespace: Namespace = "") -> api_types.InputsOut:
        return api_types.InputsOut(
            new=app.ledger(namespace).append_inputs(InputBlock(**dict(body)))
        )

    @app.add("POST", api_types.DROPPED_INPUTS, Scope.WRITE)
    def report_dropped_inputs(
        body: api_types.DroppedIn, namespace: Namespace = ""
    ) -> RecordingStatus:
        app.ledger(namespace).report_dropped_inputs(body.deployment, body.rows, body.problem)
        return app.ledger(namespace).read_recording(body.deployment)

    @app.add(
        "POST", api_types.INPUT_SEARCH, Scope.REVIEW, Scope.EXPLAIN, response_model=RecordedPage
    )
    def find_inputs(body: api_types.InputKeysIn, namespace: Namespace = "") -> Response:
        blocks = app.ledger(namespace).find_inputs(body.deployment, body.keys)
        return encode_response(RecordedPage(blocks=blocks))

    @app.add("GET", api_types.RECORDING, *_COUNT_SCOPES)
    def recording(deployment: Named, namespace: Namespace = "") -> RecordingStatus:
        return app.ledger(namespace).read_recording(deployment)

    @app.add("GET", api_types.INPUTS, Scope.REVIEW, response_model=RecordedPage)
    def inputs(deployment: Named, cursor: Cursor, namespace: Namespace = "") -> Response:
        return encode_response(app.ledger(namespace).read_inputs(deployment, cursor))
