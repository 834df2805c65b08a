{{- $secretFiles := include "seatkeeper.secretFiles" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "seatkeeper.name" . }}
  labels:
    {{- include "seatkeeper.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  serviceName: {{ include "seatkeeper.headless" . }}
  # Pods start in parallel, because a new cluster needs all its nodes to bootstrap. Updates still replace
  # one pod at a time and wait until it is ready, so the cluster keeps its quorum.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- include "seatkeeper.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "seatkeeper.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "seatkeeper.name" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # Spread the nodes, so that the failure of one host does not take down two of them.
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              {{- include "seatkeeper.selector" . | nindent 14 }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "seatkeeper.selector" . | nindent 14 }}
        {{- end }}
      securityContext:
        {{- include "seatkeeper.podSecurityContext" . | nindent 8 }}
      containers:
        - name: seatkeeper
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --config, /etc/seatkeeper/seatkeeper.yaml]
          env:
            - name: SEATKEEPER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # The API and Raft advertise DNS names, which stay the same when a pod gets a new IP address.
            # Gossip needs the IP address, and learns new addresses automatically.
            - name: SEATKEEPER_API_ADVERTISE
              value: $(SEATKEEPER_NAME).{{ include "seatkeeper.domain" . }}:7800
            - name: SEATKEEPER_RAFT_ADVERTISE
              value: $(SEATKEEPER_NAME).{{ include "seatkeeper.domain" . }}:7801
            - name: SEATKEEPER_GOSSIP_ADVERTISE
              value: "[$(POD_IP)]:7802"
            - name: SEATKEEPER_GOSSIP_KEYS_FILE
              value: /etc/seatkeeper/gossip/gossip.key
            {{- range $volume, $file := $secretFiles }}
            - name: {{ $file.variable }}
              value: /etc/seatkeeper/{{ $volume }}/{{ $file.entry }}
            {{- end }}
            {{- with dig "extraEnv" list .Values.AsMap }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with dig "envFrom" list .Values.AsMap }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: api, containerPort: 7800, protocol: TCP}
            - {name: raft, containerPort: 7801, protocol: TCP}
            - {name: gossip, containerPort: 7802, protocol: TCP}
            - {name: gossip-udp, containerPort: 7802, protocol: UDP}
          # The probes run "seatkeeper health", which presents the node's certificate in case client certificates are required.
          startupProbe:
            exec:
              command: [/usr/bin/seatkeeper, health, --config, /etc/seatkeeper/seatkeeper.yaml, --live]
            periodSeconds: 2
            timeoutSeconds: 5
            # Allow ten minutes, as the systemd unit does, because loading a large state is slow.
            failureThreshold: 300
          livenessProbe:
            exec:
              command: [/usr/bin/seatkeeper, health, --config, /etc/seatkeeper/seatkeeper.yaml, --live]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [/usr/bin/seatkeeper, health, --config, /etc/seatkeeper/seatkeeper.yaml]
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              sleep:
                seconds: {{ .Values.preStopSeconds }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "seatkeeper.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/seatkeeper}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/seatkeeper/seatkeeper.yaml, subPath: seatkeeper.yaml, readOnly: true}
            - {name: gossip, mountPath: /etc/seatkeeper/gossip, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/seatkeeper/tls, readOnly: true}
            {{- end }}
            {{- if dig "notify" "template" "" .Values.AsMap }}
            - {name: config, mountPath: /etc/seatkeeper/notify.tmpl, subPath: notify.tmpl, readOnly: true}
            {{- end }}
            {{- range $volume, $file := $secretFiles }}
            - {name: {{ $volume }}-secret, mountPath: /etc/seatkeeper/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          {{- if include "seatkeeper.configIsSecret" . }}
          secret:
            secretName: {{ include "seatkeeper.name" . }}-config
            defaultMode: 0440
          {{- else }}
          configMap:
            name: {{ include "seatkeeper.name" . }}
          {{- end }}
        - name: gossip
          secret:
            secretName: {{ .Values.gossip.existingSecret | default (printf "%s-gossip" (include "seatkeeper.name" .)) }}
            defaultMode: 0440
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ .Values.tls.existingSecret | default (printf "%s-tls" (include "seatkeeper.name" .)) }}
            defaultMode: 0440
        {{- end }}
        {{- range $volume, $file := $secretFiles }}
        - name: {{ $volume }}-secret
          secret:
            secretName: {{ quote $file.secret }}
            items: [{key: {{ $file.entry }}, path: {{ $file.entry }}}]
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
