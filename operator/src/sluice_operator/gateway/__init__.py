"""What the Envoy that users call is told, on a laptop and in a cluster alike."""
