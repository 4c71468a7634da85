"""`sluice demo`: roll out three candidates under simulated user traffic."""
