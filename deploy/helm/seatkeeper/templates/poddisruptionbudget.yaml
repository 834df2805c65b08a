# Evict only one node at a time. Three nodes tolerate one missing node, and five would tolerate two.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "seatkeeper.selector" . | nindent 6 }}
