# A pod that runs a licensed program with the agent as a sidecar. The two containers share a
# volume for the agent's socket. The program holds its seat by keeping a connection open
# (POST /v1/hold), so the pod needs no shared process namespace. When the program's container
# exits, the connection closes and the agent releases the seat. The agent's state is on a volume
# that lasts as long as the pod, so seats survive a restart of the agent's container.
apiVersion: v1
kind: Pod
metadata:
  name: solver
spec:
  terminationGracePeriodSeconds: 30
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
  # An init container that always restarts is a sidecar. It starts before the program
  # and stops after it.
  initContainers:
    - name: agent
      image: seatkeeper:latest
      restartPolicy: Always
      args: [agent, --socket, /run/seatkeeper/agent.sock, --state-dir, /var/lib/seatkeeper-agent/state, --on-exit, return]
      env:
        - name: SEATKEEPER_ADDR
          value: https://seatkeeper-0.seatkeeper:7800,https://seatkeeper-1.seatkeeper:7800,https://seatkeeper-2.seatkeeper:7800
        - name: SEATKEEPER_CACERT
          value: /etc/seatkeeper/ca.pem
        - name: SEATKEEPER_TOKEN
          valueFrom: {secretKeyRef: {name: seatkeeper-client, key: token}}
        # Seats are shared by user and host. Using the pod's name makes each pod a separate host.
        - name: SEATKEEPER_AGENT_HOST
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
      startupProbe:
        exec: {command: [/usr/bin/seatkeeper, agent, status, --socket, /run/seatkeeper/agent.sock]}
        periodSeconds: 1
        failureThreshold: 30
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
      volumeMounts:
        - {name: socket, mountPath: /run/seatkeeper}
        - {name: state, mountPath: /var/lib/seatkeeper-agent}
        - {name: ca, mountPath: /etc/seatkeeper, readOnly: true}
  containers:
    - name: solver
      image: example/solver:latest
      # The first line of the response reports the checkout. The connection stays open while the solver runs.
      command: [sh, -c]
      args:
        - |
          rm -f /tmp/seat && mkfifo /tmp/seat
          curl -sN --unix-socket /run/seatkeeper/agent.sock -d '{"feature":"solver","wait_ms":600000}' http://agent/v1/hold > /tmp/seat &
          exec 3< /tmp/seat
          read -r first <&3
          case $first in *'"valid":true'*) ;; *) echo "$first" >&2; exit 75 ;; esac
          exec solve /data/input.dat
      volumeMounts:
        - {name: socket, mountPath: /run/seatkeeper}
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: socket
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    - name: state
      emptyDir: {sizeLimit: 16Mi}
    - name: tmp
      emptyDir: {}
    - name: ca
      configMap: {name: seatkeeper-ca}
