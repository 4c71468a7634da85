"""`sluice rehearse --history`: plays a table through retraining on a simulated clock."""
