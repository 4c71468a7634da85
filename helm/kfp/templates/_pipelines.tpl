{{- /* The Pod that compiles the pipelines for the UI and registers them. */ -}}
{{- define "kfp.registration" -}}
{{- $image := default (include "sluice.componentsImage" .) .Values.pipelines.image }}
{{- $pullSecrets := concat .Values.imagePullSecrets (default list ((.Values.global).imagePullSecrets)) | uniq }}
{{- $settings := dict "image" $image "pull_secrets" $pullSecrets "steps" .Values.pipelines.steps "claims" .Values.pipelines.claims -}}
{{- if (.Values.global).omitUserIds }}{{ $_ := set $settings "omit_user_ids" true }}{{ end -}}
{{ include "sluice.pod" (list . (printf "%s-pipelines" (include "sluice.fullname" .)) 65532) }}
restartPolicy: OnFailure
containers:
  - name: register
    image: {{ $image }}
    imagePullPolicy: IfNotPresent
    command: [python, -m, sluice.services.kubeflow_ui.register]
    args:
      - --host=http://ml-pipeline:8888
      - {{ printf "--settings=%s" (toJson $settings) | quote }}
      {{- range .Values.pipelines.sourceVariables }}
      - --variable={{ . }}
      {{- end }}
    resources: {{- toYaml .Values.resources.pipelines | nindent 6 }}
    securityContext: {{- include "sluice.containerSecurity" . | nindent 6 }}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
volumes:
  - name: tmp
    emptyDir: {}
{{- end }}
