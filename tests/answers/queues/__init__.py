"""The cases of share groups, and the answers that Apache Kafka gave to them."""
