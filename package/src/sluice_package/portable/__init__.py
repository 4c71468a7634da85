"""What answers with numpy and ONNX Runtime alone; edge bundles carry a copy of it."""
