"""The kinds of log that stock clients must be able to read, and the judge of their readers."""
