apiVersion: v2
name: seatkeeper
description: A highly available floating license server
type: application
# Increase version whenever the chart changes. appVersion is the default image tag.
version: 0.2.0
appVersion: v0.1.0
# The chart uses preStop.sleep, which needs Kubernetes 1.30.
kubeVersion: ">=1.30.0-0"
home: https://github.com/seatkeeper/seatkeeper
