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
        sluice.dev/files: {{ .Files.Get "files/users.sh" | sha256sum }}
        {{- include "sluice.annotations" (list . "") | nindent 8 }}
    spec:
      {{- include "sluice.pod" (list . (include "sluice.account" .) 0) | nindent 6 }}
      terminationGracePeriodSeconds: 60
      initContainers:
        - name: users
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sh, /etc/sluice/files/users.sh, /etc/sluice/users/users.json]
          env:
            {{- include "object-store.keys" . | nindent 12 }}
            - {name: ARTIFACT_BUCKETS, value: {{ join " " .Values.artifactBuckets | quote }}}
            {{- range $user := list "reader" "artifacts" "training" }}
            {{- $secret := printf "%s-%s" (include "object-store.credentials" $) $user }}
            - name: {{ upper $user }}_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: {{ $secret }}, key: {{ $.Values.credentials.accessKey }}, optional: true}}
            - name: {{ upper $user }}_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: {{ $secret }}, key: {{ $.Values.credentials.secretKey }}, optional: true}}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: files, mountPath: /etc/sluice/files, readOnly: true}
            - {name: users, mountPath: /etc/sluice/users}
      containers:
        - name: object-store
          image: {{ include "sluice.image" (list . .Values.image) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [weed]
          args:
            - -logtostderr=true
            - server
            - -dir=/data
            # The master, the volume server and the filer accept writes without credentials, so only S3 leaves the Pod.
            - -ip=127.0.0.1
            - -ip.bind=127.0.0.1
            - -s3.ip.bind=0.0.0.0
            - -s3.port.iceberg=0
            - -master.volumePreallocate=false
            - -master.volumeSizeLimitMB={{ .Values.volumeSizeLimitMb | int }}
            # By default, erased objects stay on the disk until 30% of their volume is deleted. Zero would also
            # rewrite the unchanged volumes in every vacuum.
            - -master.garbageThreshold=0.000000000001
            - -volume.max=0
            - -filer
            - -s3
            - -s3.port=8333
            # With its IAM service, SeaweedFS 4.18 ignores the policies in the user list, and denies their users everything.
            - -s3.iam=false
            - -s3.config=/etc/sluice/users/users.json
          env:
            # By default, SeaweedFS reserves seven volumes per bucket, so a small disk would fit only two buckets.
            - {name: WEED_MASTER_VOLUME_GROWTH_COPY_1, value: "1"}
            # S3's gRPC port lets any client add users, and cannot be disabled or bound separately. Requiring mutual
            # TLS without any certificate makes it refuse every client.
            - {name: WEED_GRPC_S3_CERT, value: /dev/null}
            - {name: WEED_GRPC_S3_KEY, value: /dev/null}
            - {name: WEED_GRPC_CA, value: /dev/null}
          ports:
            - {name: s3, containerPort: 8333}
          startupProbe:
            httpGet: {path: /status, port: s3}
            periodSeconds: 2
            failureThreshold: 90
          livenessProbe:
            httpGet: {path: /status, port: s3}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /status, port: s3}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sluice.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: users, mountPath: /etc/sluice/users, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {{- include "sluice.volume" (list "data" $name .Values.persistence) | nindent 10 }}
        - name: users
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: files
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {}
