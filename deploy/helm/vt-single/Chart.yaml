apiVersion: v2
name: vt-single
description: Distributed tracing backend on a single node
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [tracing, opentelemetry, otlp, jaeger]
dependencies:
  - name: vt-common
    version: 1.0.0
