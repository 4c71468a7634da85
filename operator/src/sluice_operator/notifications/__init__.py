"""Webhook notifications about rollouts: their receivers, payloads and delivery."""
