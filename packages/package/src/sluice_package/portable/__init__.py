"""Inference code that needs only numpy and ONNX Runtime. Edge bundles include a copy."""
