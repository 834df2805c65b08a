{{- if and (not .Values.tls.enabled) (not .Values.insecure) }}
{{- fail "tls.enabled is false, so anyone on the network could read and change licenses. Enable TLS, or set insecure: true to accept this risk" }}
{{- end }}
{{- if and (not .Values.acl.required) (not .Values.insecure) }}
{{- fail "nodes require access tokens, even from clients with a certificate. If the cluster is running without tokens, list the clients' networks in config.access.networks and run seatkeeper acl bootstrap. Then set acl.required: true" }}
{{- end }}
{{- if and (dig "notify" "headersSecret" "" .Values.AsMap) (not (dig "notify" "existingSecret" "" .Values.AsMap)) (not (get (get .Values.config "notify" | default dict) "url")) }}
{{- fail "notify.headersSecret is set, but the webhook has no URL. Set notify.existingSecret" }}
{{- end }}
{{- $secret := include "seatkeeper.configIsSecret" . }}
apiVersion: v1
kind: {{ if $secret }}Secret{{ else }}ConfigMap{{ end }}
metadata:
  name: {{ include "seatkeeper.name" . }}{{ if $secret }}-config{{ end }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
{{ if $secret }}stringData{{ else }}data{{ end }}:
  seatkeeper.yaml: |
    {{- mergeOverwrite (include "seatkeeper.config" . | fromYaml) .Values.config | toYaml | nindent 4 }}
  {{- with dig "notify" "template" "" .Values.AsMap }}
  notify.tmpl: {{ $.Files.Get (printf "webhooks/%s.tmpl" .) | quote }}
  {{- end }}
