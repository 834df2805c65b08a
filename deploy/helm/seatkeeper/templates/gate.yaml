{{- /* The "gate" key is missing if an older release is upgraded with --reuse-values. */}}
{{- if dig "gate" "enabled" false .Values.AsMap }}
{{- $name := printf "%s-gate" (include "seatkeeper.name" .) }}
{{- $wholeJobs := dig "wholeJobs" true .Values.gate }}
{{- $startTimeout := dig "startTimeout" "" .Values.gate }}
{{- $beforeGates := dig "beforeGates" list .Values.gate }}
{{- if and $beforeGates (not $startTimeout) }}
{{- fail "gate.beforeGates needs gate.startTimeout. Without it, a pod could hold its seats forever while it waits for the other gate" }}
{{- end }}
{{- if and .Values.acl.required (not .Values.gate.tokenSecret) }}
{{- fail "gate.tokenSecret is required. Set it to a Secret whose entry 'token' holds an access token with the scheduler role" }}
{{- end }}
{{- if and .Values.tls.enabled (eq .Values.tls.clientCerts "required") (not .Values.gate.certSecret) }}
{{- fail "gate.certSecret is required because clients must present a certificate (tls.clientCerts). Set it to a Secret with tls.crt and tls.key" }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "seatkeeper.gateSelector" . | nindent 4 }}
{{- range $namespace := .Values.gate.namespaces | default (list "") }}
{{- $kind := empty $namespace | ternary "ClusterRole" "Role" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}-{{ $.Release.Namespace }}
  {{- with $namespace }}
  namespace: {{ quote . }}
  {{- end }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, watch, patch]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  {{- if $wholeJobs }}
  - {apiGroups: [batch], resources: [jobs], verbs: [list, watch, patch]}
  {{- end }}
  {{- if $startTimeout }}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name }}-{{ $.Release.Namespace }}
  {{- with $namespace }}
  namespace: {{ quote . }}
  {{- end }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $name }}-{{ $.Release.Namespace }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote $.Release.Namespace }}
{{- end }}
{{- if and $wholeJobs (or (not .Values.gate.namespaces) (dig "priorityClasses" false .Values.gate)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-priorities
rules:
  - {apiGroups: [scheduling.k8s.io], resources: [priorityclasses], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-priorities
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-{{ .Release.Namespace }}-priorities
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
---
# The gate creates the Lease itself, so that its UID, which marks the gate's bookings, outlasts a reinstallation.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-election
  namespace: {{ quote .Release.Namespace }}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, patch], resourceNames: [{{ quote $name }}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-election
  namespace: {{ quote .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-{{ .Release.Namespace }}-election
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote .Release.Namespace }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "seatkeeper.gateSelector" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "seatkeeper.gateSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        # The alert rules treat every job whose name starts with "seatkeeper" as a node.
        - {targetLabel: job, replacement: license-gate}
        - {targetLabel: cluster, replacement: {{ include "seatkeeper.name" . | quote }}}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "seatkeeper.gateSelector" . | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 1 .Values.gate }}
  selector:
    matchLabels:
      {{- include "seatkeeper.gateSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "seatkeeper.gateSelector" . | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- range $key, $value := pick .Values "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- with $value }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "seatkeeper.gateSelector" . | nindent 14 }}
      securityContext:
        {{- include "seatkeeper.podSecurityContext" . | nindent 8 }}
      containers:
        - name: gate
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - gate
            - kubernetes
            - --name={{ required "gate.name is required. Set it to a name for the gate, such as prod" .Values.gate.name }}
            - --addr={{ ternary "https" "http" .Values.tls.enabled }}://{{ include "seatkeeper.name" . }}.{{ .Release.Namespace }}.svc:7800
            - {{ printf "--tenant=%s" .Values.gate.tenant | quote }}
            - --listen=:7810
            - --leader-election={{ .Release.Namespace }}/{{ $name }}
            - --user-from={{ dig "userFrom" "pod" .Values.gate }}
            - --project-from={{ dig "projectFrom" "pod" .Values.gate }}
            {{- with $startTimeout }}
            - --start-timeout={{ . }}
            {{- end }}
            {{- range $beforeGates }}
            - --before-gate={{ . }}
            {{- end }}
            {{- range .Values.gate.namespaces }}
            - --namespace={{ . }}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - --cacert=/etc/seatkeeper/gate/ca.crt
            {{- end }}
            {{- if .Values.gate.certSecret }}
            - --client-cert=/etc/seatkeeper/gate/tls.crt
            - --client-key=/etc/seatkeeper/gate/tls.key
            {{- end }}
          env:
            - {name: SEATKEEPER_LOG_FORMAT, value: json}
            {{- if .Values.gate.tokenSecret }}
            - {name: SEATKEEPER_TOKEN_FILE, value: /etc/seatkeeper/gate/token}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 7810}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.gate.resources | nindent 12 }}
          securityContext:
            {{- include "seatkeeper.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: secrets, mountPath: /etc/seatkeeper/gate, readOnly: true}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- if .Values.tls.enabled }}
              # Mount only the CA certificate, not the nodes' private key.
              - secret:
                  name: {{ .Values.tls.existingSecret | default (printf "%s-tls" (include "seatkeeper.name" .)) }}
                  items: [{key: ca.crt, path: ca.crt}]
              {{- end }}
              {{- with .Values.gate.tokenSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: token, path: token}]
              {{- end }}
              {{- with .Values.gate.certSecret }}
              - secret:
                  name: {{ quote . }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              {{- end }}
{{- end }}
