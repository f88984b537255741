"""What the proofs and the benchmark of tiered storage and backups share."""
