{{- if and (not .Values.tls.enabled) (not .Values.insecure) }}
{{- fail "tls.enabled is false, so anyone on the network could read and change licenses. Enable TLS, or set insecure: true to accept this risk" }}
{{- end }}
{{- if and (not .Values.acl.required) (ne .Values.tls.clientCerts "required") (not .Values.insecure) }}
{{- fail "the API would have no authentication. Set acl.required: true or tls.clientCerts: required, or set insecure: true to accept this risk" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
data:
  seatkeeper.yaml: |
    {{- mergeOverwrite (include "seatkeeper.config" . | fromYaml) .Values.config | toYaml | nindent 4 }}
