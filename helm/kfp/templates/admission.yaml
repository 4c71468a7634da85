{{- /* Kubeflow has no login, and its launcher needs the port that also starts runs. Any step can therefore start a run,
       so the limits apply to the Pods that Argo creates for it. */ -}}
{{- /* kfp.admission (list $ SETTINGS): the policy, given the installation's defaults for cluster.yaml. */ -}}
{{- define "kfp.admission" }}
{{- $settings := last . }}
{{- with first . }}
{{- if and .Values.argo .Values.runner.restrict }}
{{- $name := printf "%s.%s.runs.sluice.dev" .Release.Name .Release.Namespace }}
{{- $secrets := list "sluice-pipeline" "sluice-signing" "*/training-token" "*/serving-token" "sluice-valkey/url" }}
{{- $secrets = concat $secrets (list (printf "%s-valkey/url" .Release.Name) (include "kfp.artifactSecret" .)) .Values.runner.secrets }}
{{- $secrets = concat $secrets (list $settings.secret $settings.signing_secret) }}
{{- with $settings.feature_store_secret }}{{ $secrets = append $secrets (printf "%s/url" .) }}{{ end }}
{{- $accounts := concat (list "pipeline-runner" $settings.service_account) .Values.runner.serviceAccounts }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: argo
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:workflow-controller'
  variables:
    - name: allowed
      expression: {{ $secrets | compact | uniq | toJson | quote }}
    - name: containers
      expression: object.spec.containers + object.spec.?initContainers.orValue([])
    - name: volumes
      expression: object.spec.?volumes.orValue([])
  validations:
    - expression: >-
        variables.containers.all(c,
          c.?envFrom.orValue([]).all(e, !has(e.secretRef) || e.secretRef.name in variables.allowed)
          && c.?env.orValue([]).all(e, !e.?valueFrom.secretKeyRef.hasValue() || [e.valueFrom.secretKeyRef].all(s,
            s.name in variables.allowed || s.name + '/' + s.key in variables.allowed || '*/' + s.key in variables.allowed)))
        && variables.volumes.all(v,
          (!has(v.secret) || v.secret.secretName in variables.allowed)
          && v.?projected.sources.orValue([]).all(s, !has(s.secret) || s.secret.name in variables.allowed))
      message: a pipeline step cannot use this Secret; add it to the Helm value kfp.runner.secrets
    - expression: object.spec.serviceAccountName in {{ $accounts | compact | uniq | toJson }}
      message: a pipeline step cannot use this ServiceAccount; add it to the Helm value kfp.runner.serviceAccounts
    - expression: >-
        !object.spec.?hostPID.orValue(false)
        && variables.containers.all(c, !c.?securityContext.privileged.orValue(false))
        && variables.volumes.all(v, !has(v.hostPath) && !v.?persistentVolumeClaim.claimName.orValue('').matches(
          '^{{ .Release.Name }}-(object-store|postgresql|kfp-mysql|valkey|prometheus|backup)$'))
      message: a pipeline step cannot be privileged, use the node's files or processes, or mount a volume of Sluice's services
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}
{{- end }}
{{- /* kfp.ownAdmission: the umbrella chart empties this template, because only it knows those defaults. */ -}}
{{- define "kfp.ownAdmission" }}{{ include "kfp.admission" (list . dict) }}{{ end }}
{{- include "kfp.ownAdmission" . }}
