"""Kubernetes without a container runtime: the real control plane, and stand-ins for the kubelet and the network."""
