{{- /* The ServiceAccount and configuration that runs need in their namespace. The token is mounted because the driver,
       the launcher and Argo's executor call the API server. */ -}}
{{ include "kfp.storeAccount" (list . "pipeline-runner") }}
---
{{ include "kfp.role" (list . "pipeline-runner" (tpl (.Files.Get "files/rules/pipeline-runner.yaml") .)) }}
{{- if .Values.runner.mayDeploy }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "kfp.meta" (list . "sluice-pipeline-runner") | nindent 2 }}
rules:
  {{- include "kfp.deployRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "kfp.meta" (list . "sluice-pipeline-runner") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: sluice-pipeline-runner}
subjects:
  - {kind: ServiceAccount, name: pipeline-runner, namespace: {{ .Release.Namespace }}}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "kfp.meta" (list . "kfp-launcher") | nindent 2 }}
data:
  defaultPipelineRoot: s3://{{ .Values.artifacts.bucket }}/v2/artifacts
  providers: |
    s3:
      default:
        endpoint: {{ include "kfp.artifactEndpoint" . }}
        region: {{ .Values.artifacts.region }}
        disableSSL: {{ not .Values.artifacts.secure }}
        forcePathStyle: true
        credentials:
          {{- if include "kfp.artifactSecret" . }}
          fromEnv: false
          secretRef:
            secretName: {{ include "kfp.artifactSecret" . }}
            accessKeyKey: {{ .Values.artifacts.credentials.accessKey }}
            secretKeyKey: {{ .Values.artifacts.credentials.secretKey }}
          {{- else }}
          fromEnv: true
          {{- end }}
