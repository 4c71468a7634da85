{{- $name := include "sluice.fullname" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  selector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "sluice.podLabels" . | nindent 8 }}
      annotations:
        sluice.dev/files: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- include "sluice.annotations" (list . "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      initContainers:
        - name: prepare
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, /etc/sluice/files/prepare.sh]
          args: {{- range .Values.databases }}
            - {{ .name }}
            {{- else }} []
            {{- end }}
          env:
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "postgresql.mounts" . | nindent 12 }}
            - {name: administrator, mountPath: /etc/sluice/administrator, readOnly: true}
            {{- range .Values.databases }}
            - {name: owner-{{ replace "_" "-" .name }}, mountPath: /etc/sluice/owners/{{ .name }}, readOnly: true}
            {{- end }}
      containers:
        - name: postgresql
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, -c, 'PATH="$PATH:/usr/lib/postgresql/15/bin"; exec postgres "$@"', postgres]
          args:
            - -c
            - listen_addresses=*
            - -c
            - hba_file=/etc/sluice/files/pg_hba.conf
            - -c
            - unix_socket_directories=/var/run/postgresql
            {{- range $setting, $value := .Values.settings }}
            - -c
            - {{ printf "%s=%s" $setting $value | quote }}
            {{- end }}
          env:
            - {name: PGDATA, value: /var/lib/postgresql/data/pgdata}
          ports:
            - {name: postgresql, containerPort: 5432}
          startupProbe:
            exec: {command: &ready [sh, -c, 'PATH="$PATH:/usr/lib/postgresql/15/bin"; exec pg_isready --host=127.0.0.1 --username=postgres --quiet']}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          livenessProbe:
            exec: {command: *ready}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: *ready}
            periodSeconds: 5
            timeoutSeconds: 5
          # Request a fast shutdown (SIGINT). After SIGTERM, the server would wait for its clients.
          lifecycle:
            preStop:
              exec: {command: [sh, -c, 'PATH="$PATH:/usr/lib/postgresql/15/bin"; exec pg_ctl stop --mode=fast --wait']}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts: {{- include "postgresql.mounts" . | nindent 12 }}
      volumes:
        - {{- include "sluice.volume" (list "data" $name .Values.persistence) | nindent 10 }}
        - name: socket
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        # Parallel queries fail with the default of 64 MiB.
        - name: shared-memory
          emptyDir: {medium: Memory, sizeLimit: 256Mi}
        - name: files
          configMap: {name: {{ $name }}}
        - name: administrator
          secret: {secretName: {{ tpl (default $name .Values.existingSecret) . }}}
        {{- range .Values.databases }}
        {{- $made := printf "%s-%s" $name (replace "_" "-" .name) }}
        - name: owner-{{ replace "_" "-" .name }}
          secret: {secretName: {{ tpl (default $made .existingSecret) $ }}}
        {{- end }}
