"""The Spark engine, which Sluice reaches through Spark Connect."""
