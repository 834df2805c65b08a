{{- if .Values.serviceMonitor.enabled }}
# Tells the Prometheus Operator to scrape each pod individually.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The alert rules expect job="seatkeeper", regardless of the release's name.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "seatkeeper.selector" . | nindent 6 }}
      seatkeeper/metrics: "true"
  endpoints:
    - port: api
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - targetLabel: cluster
          replacement: {{ include "seatkeeper.name" . | quote }}
      {{- if .Values.tls.enabled }}
      {{- $nodes := .Values.tls.existingSecret | default (printf "%s-tls" (include "seatkeeper.name" .)) }}
      scheme: https
      tlsConfig:
        ca:
          secret:
            name: {{ $nodes }}
            key: ca.crt
        serverName: {{ .Values.tls.peerName }}
        {{- if or .Values.serviceMonitor.certSecret (eq .Values.tls.clientCerts "required") }}
        cert:
          secret:
            name: {{ .Values.serviceMonitor.certSecret | default $nodes }}
            key: tls.crt
        keySecret:
          name: {{ .Values.serviceMonitor.certSecret | default $nodes }}
          key: tls.key
        {{- end }}
      {{- end }}
      {{- with .Values.serviceMonitor.tokenSecret }}
      authorization:
        credentials:
          name: {{ . }}
          key: token
      {{- end }}
{{- end }}
