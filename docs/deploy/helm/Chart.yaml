apiVersion: v2
name: ottla
description: A cluster of ottla, a Kafka-compatible log store
type: application
version: 0.1.8
appVersion: 0.1.8
kubeVersion: ">=1.27.0-0"
