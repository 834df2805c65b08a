# The headless Service includes pods that are not ready, because nodes must find each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "seatkeeper.headless" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "seatkeeper.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7800, targetPort: api, protocol: TCP}
    - {name: raft, port: 7801, targetPort: raft, protocol: TCP}
    - {name: gossip, port: 7802, targetPort: gossip, protocol: TCP}
    - {name: gossip-udp, port: 7802, targetPort: gossip-udp, protocol: UDP}
---
# The client Service routes to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
    seatkeeper/metrics: "true"
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "seatkeeper.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 7800, targetPort: api, protocol: TCP}
