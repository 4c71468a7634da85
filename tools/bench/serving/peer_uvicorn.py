"""The hand-written peer: bare ASGI and ONNX Runtime, without validation or recording."""

import gc
from itertools import chain
from operator import itemgetter
from typing import Any

import numpy as np
import onnxruntime
import orjson

OPTIONS = onnxruntime.SessionOptions()
OPTIONS.intra_op_num_threads = OPTIONS.inter_op_num_threads = 1
TYPES = {"boosted": np.float64, "forest": np.float32}
SESSIONS = {name: onnxruntime.InferenceSession(f"{name}.onnx", OPTIONS) for name in TYPES}
WIDTH = 20
PICK = itemgetter(*(f"x{place}" for place in range(WIDTH)))
gc.freeze()
gc.set_threshold(50_000)


def predict(name: str, rows: list[Any]) -> dict[str, Any]:
    """Return the class and its probability for each record."""
    values: Any = np.fromiter(chain.from_iterable(map(PICK, rows)), TYPES[name], WIDTH * len(rows))
    positive = SESSIONS[name].run(["p"], {"x": values.reshape(-1, WIDTH)})[0].ravel()
    return {
        "predictions": (positive > 0.5).view(np.int8),
        "confidence": np.maximum(positive, 1 - positive),
    }


async def app(scope: Any, receive: Any, send: Any) -> None:
    """Serve `POST /MODEL`."""
    parts = [await receive()]
    while parts[-1].get("more_body"):
        parts.append(await receive())
    rows = orjson.loads(b"".join([part["body"] for part in parts]))["instances"]
    body = orjson.dumps(predict(scope["path"][1:], rows), option=orjson.OPT_SERIALIZE_NUMPY)
    headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body})
