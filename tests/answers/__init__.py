"""Requests in every version of every API, and the answers that Apache Kafka gave to them."""
