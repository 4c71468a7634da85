"""Sends the columns on standard input over gRPC, and prints the outputs. It needs MLServer."""

import json
import math
import sys

import grpc
from mlserver.grpc import dataplane_pb2 as pb
from mlserver.grpc.dataplane_pb2_grpc import GRPCInferenceServiceStub

FIELDS = {"BOOL": {bool}, "INT64": {int}, "FP64": {int, float}}


def build_tensor(name, values):
    kinds = set(map(type, values))
    datatype = next((one for one, allowed in FIELDS.items() if kinds <= allowed), "BYTES")
    if datatype == "BYTES":
        values = [b"" if is_missing(one) else str(one).encode() for one in values]
    contents = {f"{datatype.lower()}_contents": values}
    return {"name": name, "datatype": datatype, "shape": [len(values)], "contents": contents}


def is_missing(value):
    return value is None or (isinstance(value, float) and math.isnan(value))


if __name__ == "__main__":
    inputs = [build_tensor(*column) for column in json.load(sys.stdin).items()]
    with grpc.insecure_channel(f"127.0.0.1:{sys.argv[1]}") as channel:
        request = pb.ModelInferRequest(model_name="loans", inputs=inputs)
        outputs = GRPCInferenceServiceStub(channel).ModelInfer(request).outputs
    json.dump({one.name: list(one.contents.fp64_contents) for one in outputs}, sys.stdout)
