apiVersion: v2
name: helix
description: A log broker for Kafka clients
version: 0.4.0
appVersion: 0.4.0
# Pods know their number from this version on.
kubeVersion: ">=1.28.0-0"
