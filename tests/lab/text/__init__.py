"""Real text that is written through a broker while the broker is killed."""
