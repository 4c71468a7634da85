"""The local serving engine, which runs Envoy and one model server per revision as processes."""
