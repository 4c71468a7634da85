"""A builder for ONNX graphs. The same calls produce identical bytes."""

from collections import defaultdict
from collections.abc import Mapping
from itertools import count
from typing import Any, Final

import numpy as np
from onnx import AttributeProto, GraphProto, compose, helper, numpy_helper
from sluice_package.compiled import WordRule
from sluice_package.portable.session import PART_ROWS_KEY

OPSETS: Final = {"": 21, "ai.onnx.ml": 5}
"""`ai.onnx.ml` 5 is the first version whose trees compare and add doubles."""
_IR_VERSION: Final = 10
_ML_OPERATORS: Final = frozenset({"LabelEncoder", "TreeEnsemble"})


class NotCompiledError(Exception):
    """The model cannot be compiled. The message is stored in the package as the reason."""

    def __init__(self, message: str, *, code: str = "") -> None:
        super().__init__(message)
        self.code = code
        """Stable identifier of the cause. The message may change between releases."""


class Graph:
    """An ONNX graph builder. String inputs name tensors, and other inputs become constants."""

    def __init__(self) -> None:
        """Create an empty graph."""
        self._model = helper.make_model(
            GraphProto(name="model"),
            producer_name="sluice",
            ir_version=_IR_VERSION,
            opset_imports=[helper.make_opsetid(*opset) for opset in OPSETS.items()],
        )
        self._graph = self._model.graph
        self._names = (f"t{number}" for number in count())
        self._faults: list[str] = []
        self._outputs: dict[str, str] = {}
        self.cutoff: float | None = None
        """The probability of the second of two classes at which the prediction changes.

        If it is set, the last bits of a probability matter only near this value.
        """
        self.word_rules: list[WordRule] = []
        self.learned: dict[str, list[Any]] = defaultdict(list)
        """The categories, words and split values to probe, by input column."""

    def add_input(self, name: str, dtype: Any, *shape: int | str) -> str:
        """Declare an input."""
        self._graph.input.append(helper.make_tensor_value_info(name, _to_type(dtype), shape))
        return name

    def add_output(self, name: str, tensor: str, dtype: Any, *shape: int | str) -> None:
        """Declare the result of a node, which has this dtype, as an output."""
        self._outputs[tensor] = name
        self._graph.output.append(helper.make_tensor_value_info(name, _to_type(dtype), shape))

    def add(self, operator: str, *inputs: Any, **attributes: Any) -> str:
        """Add a node with one output."""
        return self.add_many(1, operator, *inputs, **attributes)[0]

    def add_many(self, outputs: int, operator: str, *inputs: Any, **attributes: Any) -> list[str]:
        """Add a node; an attribute that is a list holds integers, and an array is a tensor."""
        node = self._graph.node.add(
            op_type=operator,
            domain="ai.onnx.ml" if operator in _ML_OPERATORS else "",
            input=[one if isinstance(one, str) else self._add_constant(one) for one in inputs],
            output=[next(self._names) for _ in range(outputs)],
        )
        for name, value in attributes.items():
            if isinstance(value, list):  # the ONNX helper would type-check every element
                node.attribute.add(name=name, type=AttributeProto.INTS).ints.extend(value)
            else:
                given = numpy_helper.from_array(value) if isinstance(value, np.ndarray) else value
                node.attribute.append(helper.make_attribute(name, given))
        return list(node.output)

    def cast(self, tensor: str, dtype: Any) -> str:
        """Cast a tensor to another dtype."""
        return self.add("Cast", tensor, to=_to_type(dtype))

    def join(self, matrices: list[str]) -> str:
        """Concatenate matrices horizontally."""
        return matrices[0] if len(matrices) == 1 else self.add("Concat", *matrices, axis=1)

    def embed(self, other: GraphProto, inputs: Mapping[str, str]) -> list[str]:
        """Embed another graph, connect its inputs to the given tensors, and return its outputs."""
        prefix = f"{next(self._names)}_"
        renamed = compose.add_prefix_graph(other, prefix)
        for name, tensor in inputs.items():
            self._graph.node.append(helper.make_node("Identity", [tensor], [prefix + name]))
        self._graph.node.extend(renamed.node)
        self._graph.initializer.extend(renamed.initializer)
        return [output.name for output in renamed.output]

    def require_finite(self, matrix: str, width: int) -> None:
        """Reject rows with NaN or infinity, detected by multiplying the matrix by zero."""
        self._faults.append(self.add("MatMul", matrix, np.zeros(width)))

    def forbid_infinite(self, matrix: str, width: int) -> None:
        """Reject rows with infinity, but allow NaN."""
        infinite = self.cast(self.add("IsInf", matrix), np.float64)
        self._faults.append(self.add("Sqrt", self.add("MatMul", infinite, -np.ones(width))))

    def allow_rows(self, rows: int) -> None:
        """Let the runtime pass this many rows at once."""
        helper.set_model_props(self._model, {PART_ROWS_KEY: str(rows)})

    def finish(self) -> bytes:
        """Add the `refused` output and return the serialized model."""
        faults = self.add("Sum", *self._faults) if self._faults[1:] else self._faults[0]
        self.add_output("refused", self.add("IsNaN", faults), np.bool_, "rows")
        for node in self._graph.node:  # renaming is cheaper than a node that copies each output
            for names in (node.input, node.output):
                names[:] = [self._outputs.get(one, one) for one in names]
        return bytes(self._model.SerializeToString(deterministic=True))

    def _add_constant(self, value: Any) -> str:
        name = next(self._names)
        self._graph.initializer.append(numpy_helper.from_array(np.asarray(value), name))
        return name


def _to_type(dtype: Any) -> int:
    return helper.np_dtype_to_tensor_dtype(np.dtype(dtype))
