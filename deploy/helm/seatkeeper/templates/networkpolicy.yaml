{{- if .Values.networkPolicy.enabled }}
# Only nodes may reach the Raft and gossip ports. Both clients and nodes may reach the API port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "seatkeeper.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "seatkeeper.selector" . | nindent 14 }}
      ports:
        - {port: 7800, protocol: TCP}
        - {port: 7801, protocol: TCP}
        - {port: 7802, protocol: TCP}
        - {port: 7802, protocol: UDP}
    - ports:
        - {port: 7800, protocol: TCP}
      {{- with .Values.networkPolicy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- if dig "gate" "enabled" false $.Values.AsMap }}
        - podSelector:
            matchLabels:
              {{- include "seatkeeper.gateSelector" $ | nindent 14 }}
        {{- end }}
      {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "seatkeeper.selector" . | nindent 14 }}
      ports:
        - {port: 7800, protocol: TCP}
        - {port: 7801, protocol: TCP}
        - {port: 7802, protocol: TCP}
        - {port: 7802, protocol: UDP}
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        # The DNS pods of OpenShift listen on this port, and a policy applies after address translation.
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    {{- if .Values.networkPolicy.extraEgress }}
    {{- toYaml .Values.networkPolicy.extraEgress | nindent 4 }}
    {{- else if include "seatkeeper.outboundPorts" . }}
    # A NetworkPolicy cannot name a host, so the identity provider and the webhook are allowed by port.
    - ports:
        {{- range include "seatkeeper.outboundPorts" . | splitList " " }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- end }}
{{- end }}
