{{- /* Kubeflow has no login, and a run specifies its own Pods. The limits therefore apply to the Pods that Argo creates. */ -}}
{{- /* kfp.admission (list $ SETTINGS): the policies, given the installation's defaults for cluster.yaml. */ -}}
{{- define "kfp.admission" }}
{{- $settings := last . }}
{{- with first . }}
{{- if and .Values.argo .Values.runner.restrict }}
{{- $name := printf "%s.%s.runs.sluice.dev" .Release.Name .Release.Namespace }}
{{- $results := printf "%s.%s.results.sluice.dev" .Release.Name .Release.Namespace }}
{{- $labels := include "sluice.labels" . }}
{{- $secrets := list "sluice-pipeline" "sluice-signing" "*/training-token" "*/serving-token" "sluice-valkey/url" }}
{{- $secrets = concat $secrets (list (printf "%s-valkey/url" .Release.Name) (include "kfp.artifactSecret" .)) .Values.runner.secrets }}
{{- $secrets = concat $secrets (list $settings.secret $settings.signing_secret) }}
{{- with $settings.feature_store_secret }}{{ $secrets = append $secrets (printf "%s/url" .) }}{{ end }}
{{- $accounts := concat (list "pipeline-runner" $settings.service_account) .Values.runner.serviceAccounts }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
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
# The result of a driver specifies a step's Pod, including its Secrets. Argo ends the names of a Pod and of its result
# with the same hash.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $results }}
  labels: {{- $labels | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - {apiGroups: [argoproj.io], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [workflowtaskresults]}
  matchConditions:
    - name: step
      expression: >-
        {{ $accounts | compact | uniq | toJson }}.exists(a,
          request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:' + a)
  validations:
    - expression: >-
        request.userInfo.?extra[?'authentication.kubernetes.io/pod-name'].orValue([]).exists(pod,
          pod.find('[^-]+$') == object.metadata.name.find('[^-]+$'))
      message: a pipeline step cannot write the result of another Pod
{{- range list $name $results }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ . }}
  labels: {{- $labels | nindent 4 }}
spec:
  policyName: {{ . }}
  validationActions: [Deny]
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- /* kfp.ownAdmission: the umbrella chart empties this template, because only it knows those defaults. */ -}}
{{- define "kfp.ownAdmission" }}{{ include "kfp.admission" (list . dict) }}{{ end }}
{{- include "kfp.ownAdmission" . }}
