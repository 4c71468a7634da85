"""`sluice monitor`: show the monitor's findings on the terminal or as an HTML report."""
