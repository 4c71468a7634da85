"""Export of traces and metrics over OTLP, configured by the standard `OTEL_*` variables."""
