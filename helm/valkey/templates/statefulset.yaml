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
        {{- /* The labels are left out, so that a new release of the chart does not restart the server. */}}
        sluice.dev/files: {{ (include (print $.Template.BasePath "/configmap.yaml") . | fromYaml).data | toJson | sha256sum }}
        {{- include "sluice.annotations" (list . "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      containers:
        - name: valkey
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, /etc/sluice/files/valkey.sh, serve, /etc/sluice/secret/password]
          args: [/etc/sluice/files/valkey.conf, --dir, /data]
          ports:
            - {name: valkey, containerPort: 6379}
          # The server listens while it loads its data, but does not serve reads yet.
          livenessProbe:
            tcpSocket: {port: valkey}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [sh, /etc/sluice/files/valkey.sh, check, /etc/sluice/secret/password]}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: files, mountPath: /etc/sluice/files, readOnly: true}
            - {name: secret, mountPath: /etc/sluice/secret, readOnly: true}
      volumes:
        - {{- include "sluice.volume" (list "data" $name .Values.persistence) | nindent 10 }}
        - name: tmp
          emptyDir: {}
        - name: files
          configMap: {name: {{ $name }}}
        - name: secret
          secret:
            secretName: {{ tpl (default $name .Values.existingSecret) . }}
            items: [{key: password, path: password}]
