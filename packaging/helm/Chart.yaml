apiVersion: v2
name: proconsul
description: A Consul-compatible service registry, secured by default.
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.25.0-0"
