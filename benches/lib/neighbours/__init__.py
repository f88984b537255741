"""The parts of benches/bad-neighbours: the mistakes of one team, the bystanders who share its node, and the measurement of one cell."""
