"""Small loopback servers: HTTP, S3 and webhooks."""
