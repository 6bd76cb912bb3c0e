apiVersion: v2
name: vt-cluster
description: Highly available distributed tracing backend with insert, storage and select nodes
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [tracing, opentelemetry, otlp, jaeger]
dependencies:
  - name: vt-common
    version: 1.0.0
