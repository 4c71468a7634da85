apiVersion: v1
kind: ServiceAccount
metadata: {{- include "team.metadata" (list . "deployer") | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "team.metadata" (list . "team-viewer") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [configmaps, events, limitranges, persistentvolumeclaims, pods, pods/log, resourcequotas, serviceaccounts, services]
    verbs: &read [get, list, watch]
  - {apiGroups: [apps], resources: [deployments, replicasets, statefulsets], verbs: *read}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: *read}
  - {apiGroups: [batch], resources: [cronjobs, jobs], verbs: *read}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: *read}
  - {apiGroups: [mlops.seldon.io], resources: [experiments, models, servers], verbs: *read}
  - {apiGroups: [machinelearning.seldon.io], resources: [seldondeployments], verbs: *read}
  - {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: *read}
  - {apiGroups: [gateway.networking.k8s.io], resources: [httproutes], verbs: *read}
  - {apiGroups: [cert-manager.io], resources: [certificates], verbs: *read}
---
# Retraining needs the project's ConfigMap and a CronJob.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "team.metadata" (list . "team-deployer") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: &write [create, delete, patch, update]}
  - {apiGroups: [batch], resources: [cronjobs], verbs: *write}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "team.metadata" (list . "team-member") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [create, delete]}
  # No delete, because the team's database and object store have their volume claims in this namespace.
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [create]}
  - {apiGroups: [""], resources: [pods/portforward], verbs: [create, get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [create, delete]}
  {{- with .Values.secrets }}
  # Restricted by name, which requires server-side apply. Helm stores its releases in Secrets here, and applies them
  # with the platform's permissions.
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson . }}, verbs: [create, get, patch, update]}
  {{- end }}
{{- $members := include "team.subjects" .Values.members | fromJsonArray }}
{{- $writers := append $members (dict "kind" "ServiceAccount" "name" "deployer" "namespace" (include "team.namespace" .)) }}
{{- $readers := concat $writers (include "team.subjects" .Values.viewers | fromJsonArray) }}
{{- $bindings := dict "team-viewer" $readers "sluice-viewer" $readers "team-deployer" $writers "sluice-editor" $writers "team-member" $members "sluice-releaser" $members }}
{{- $_ := set $bindings "sluice-reviewer" (concat $members (include "team.subjects" .Values.reviewers | fromJsonArray)) }}
{{- range $role, $people := dict "owner" "owners" "validator" "validators" "tester" "testers" "auditor" "auditors" "emergency" "emergency" }}
{{- $_ := set $bindings (printf "sluice-%s" $role) (include "team.subjects" (get $.Values.governance $people) | fromJsonArray) }}
{{- end }}
{{- range $role, $subjects := $bindings }}
{{- if $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "team.metadata" (list $ $role) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ hasPrefix "team-" $role | ternary "Role" "ClusterRole" }}, name: {{ $role }}}
subjects: {{- toYaml $subjects | nindent 2 }}
{{- end }}
{{- end }}
