"""Writes a model's whole pipeline as ONNX, and keeps it if it answers as the original does."""

from sluice_components.compile.stage import compile_model

__all__ = ["compile_model"]
