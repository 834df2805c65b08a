{{/* The release's name, truncated to leave room for suffixes. */}}
{{- define "seatkeeper.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{ else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" }}{{ end -}}
{{- end }}

{{- define "seatkeeper.headless" -}}
{{ include "seatkeeper.name" . }}-nodes
{{- end }}

{{/* The DNS domain that follows each pod's name. */}}
{{- define "seatkeeper.domain" -}}
{{ include "seatkeeper.headless" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "seatkeeper.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The gate has its own name label, so that the nodes' Services and policies do not select it. */}}
{{- define "seatkeeper.gateSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-gate
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "seatkeeper.labels" -}}
{{ include "seatkeeper.selector" . }}
app.kubernetes.io/version: {{ .Values.image.tag | default .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "seatkeeper.bind" -}}
{{ if contains ":" .Values.bindAddress }}[{{ .Values.bindAddress }}]{{ else }}{{ .Values.bindAddress }}{{ end }}
{{- end }}

{{/* The configuration that all nodes share. Per-node settings come from the pod's environment. */}}
{{- define "seatkeeper.config" -}}
cluster_name: {{ .Values.clusterName | default (include "seatkeeper.name" .) }}
data_dir: /var/lib/seatkeeper/data
api:
  bind: {{ printf "%s:7800" (include "seatkeeper.bind" .) | quote }}
raft:
  bind: {{ printf "%s:7801" (include "seatkeeper.bind" .) | quote }}
gossip:
  bind: {{ printf "%s:7802" (include "seatkeeper.bind" .) | quote }}
bootstrap_expect: {{ .Values.nodes }}
{{- if gt (int .Values.nodes) 1 }}
join:
{{- range $i := until (int .Values.nodes) }}
  - {{ include "seatkeeper.name" $ }}-{{ $i }}.{{ include "seatkeeper.domain" $ }}:7802
{{- end }}
{{- end }}
{{- with .Values.trustedKeys }}
trusted_keys:
{{- toYaml . | nindent 2 }}
{{- end }}
{{- if .Values.tls.enabled }}
tls:
  cert: /etc/seatkeeper/tls/tls.crt
  key: /etc/seatkeeper/tls/tls.key
  ca: /etc/seatkeeper/tls/ca.crt
  client_certs: {{ .Values.tls.clientCerts }}
  peer_name: {{ .Values.tls.peerName }}
{{- end }}
acl:
  required: {{ .Values.acl.required }}
insecure: {{ .Values.insecure }}
log:
  format: json
{{- with dig "notify" "template" "" .Values.AsMap }}
notify:
  template: /etc/seatkeeper/notify.tmpl
  {{- if eq . "alertmanager" }}
  repeat: 1m
  resolved: true
  {{- end }}
{{- end }}
{{- end }}

{{/* Prints "true" if the value "config" contains a secret setting. */}}
{{- define "seatkeeper.configIsSecret" -}}
{{- $secret := "" }}
{{- range $section, $keys := dict "oidc" (list "client_secret") "notify" (list "url" "command" "headers") "gossip" (list "key" "keys") "client" (list "token" "proxy") }}
{{- range $keys }}{{ if get (get $.Values.config $section | default dict) . }}{{ $secret = "true" }}{{ end }}{{ end }}
{{- end }}
{{- $secret }}
{{- end }}

{{/* The optional Secrets that the nodes read as files, by volume name. The templates use dig for values that
"helm upgrade --reuse-values" leaves unset. */}}
{{- define "seatkeeper.secretFiles" -}}
{{- with dig "oidc" "existingSecret" "" .Values.AsMap }}
oidc: {secret: {{ quote . }}, entry: client-secret, variable: SEATKEEPER_OIDC_CLIENT_SECRET_FILE}
{{- end }}
{{- with dig "notify" "existingSecret" "" .Values.AsMap }}
notify-url: {secret: {{ quote . }}, entry: url, variable: SEATKEEPER_NOTIFY_URL_FILE}
{{- end }}
{{- with dig "notify" "headersSecret" "" .Values.AsMap }}
notify-headers: {secret: {{ quote . }}, entry: headers, variable: SEATKEEPER_NOTIFY_HEADERS_FILE}
{{- end }}
{{- end }}

{{/* The TCP ports of the identity provider and the webhook, separated by spaces. Empty if neither is configured. */}}
{{- define "seatkeeper.outboundPorts" -}}
{{- $ports := list }}
{{- range compact (list (get (get .Values.config "oidc" | default dict) "issuer") (get (get .Values.config "notify" | default dict) "url")) }}
{{- $url := urlParse . }}
{{- $ports = concat $ports (list "443" (regexFind ":[0-9]+$" $url.host | trimPrefix ":" | default (eq $url.scheme "http" | ternary "80" "443"))) }}
{{- end }}
{{- if dig "notify" "existingSecret" "" .Values.AsMap }}{{ $ports = append $ports "443" }}{{ end }}
{{- if eq (dig "notify" "template" "" .Values.AsMap) "alertmanager" }}{{ $ports = append $ports "9093" }}{{ end }}
{{- uniq $ports | join " " }}
{{- end }}

{{- define "seatkeeper.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- mergeOverwrite $context (dig "podSecurityContext" (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) .Values.AsMap) | toYaml }}
{{- end }}

{{- define "seatkeeper.securityContext" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- mergeOverwrite $context (dig "securityContext" dict .Values.AsMap) | toYaml }}
{{- end }}
