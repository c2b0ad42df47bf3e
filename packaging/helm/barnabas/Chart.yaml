apiVersion: v2
name: barnabas
description: A Kafka-compatible message broker that needs no operator
type: application
version: 0.2.0
appVersion: "0.2.0"
# Kubernetes 1.28 added the pod index label, which selects each pod's config file.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, messaging, streaming]
annotations:
  artifacthub.io/license: Apache-2.0
