{{- /* For each namespace that may have streams: the PodTemplate from which the operator builds a Deployment for each
       ModelDeployment with spec.stream, and the permissions of those Pods and of the operator. */ -}}
{{- if and .Values.streams.enabled (not .Values.monitorOnly) }}
{{- $watched := include "operator.namespaces" . | fromJsonArray }}
{{- $own := .Values.streams }}
{{- $name := "sluice-streams" }}
{{- $selector := dict "app.kubernetes.io/name" $name }}
{{- $account := default $name $own.serviceAccount.name }}
{{- $beside := regexReplaceAll "[^/]+$" .Values.image.repository "sluice-components" }}
{{- $image := merge (deepCopy $own.image) (dict "repository" $beside) (omit .Values.image "digest") }}
{{- $token := tpl (default .Values.ledgerToken.existingSecret $own.ledgerToken.existingSecret) . }}
{{- $secretLedger := and .Values.secretUrls.existingSecret .Values.secretUrls.ledgerKey }}
{{- /* The Pods get no scheduling rules that refer to the operator's Pods. */}}
{{- $values := deepCopy (pick .Values "pod" "imagePullSecrets" "global") }}
{{- $_ := set $values.pod "affinity" (pick .Values.pod.affinity "nodeAffinity") }}
{{- $_ = unset $values.pod "topologySpreadConstraints" }}
{{- range $namespace := coalesce $own.namespaces $watched (list .Release.Namespace) | uniq }}
{{- if and $watched (not (has $namespace $watched)) }}
{{- fail (printf "operator: streams.namespaces: the operator does not watch %s; add it to settings.namespaces" $namespace) }}
{{- end }}
{{- $metadata := dict "name" $name "namespace" $namespace "labels" (include "sluice.labels" $ | fromYaml) }}
{{- $ledger := tpl $.Values.settings.ledger $ | replace "{namespace}" $namespace }}
---
apiVersion: v1
kind: PodTemplate
metadata: {{- toYaml $metadata | nindent 2 }}
template:
  metadata:
    labels: {{- merge (dict) $selector (dict "app.kubernetes.io/part-of" "sluice") $.Values.pod.labels | toYaml | nindent 6 }}
    annotations: {{- include "sluice.annotations" (list $ "metrics") | nindent 6 }}
  spec:
    {{- include "sluice.pod" (list (dict "Values" $values) $account 0) | nindent 4 }}
    terminationGracePeriodSeconds: 30
    containers:
      - name: streams
        image: {{ include "sluice.image" (list $ $image) }}
        imagePullPolicy: {{ $.Values.image.pullPolicy }}
        command: [python, -m, sluice_streams]
        env:
          - {name: OMP_NUM_THREADS, value: "1"}
          - {name: SLUICE_STREAM_HOST, value: "::"}
          - {name: SLUICE_STREAM_PORT, value: "8080"}
          - {name: SLUICE_STREAM_MODEL_URL, value: {{ quote $own.modelUrl }}}
          - {name: SLUICE_LOG_FORMAT, value: {{ $.Values.settings.logFormat }}}
          {{- if $secretLedger }}
          - {name: SLUICE_LEDGER_FILE, value: /etc/sluice/urls/{{ $secretLedger }}}
          {{- else if hasPrefix "http" $ledger }}
          - {name: SLUICE_LEDGER, value: {{ quote $ledger }}}
          {{- end }}
          {{- if $token }}
          - {name: SLUICE_LEDGER_TOKEN_FILE, value: /etc/sluice/ledger/token}
          {{- end }}
          {{- with $own.extraEnv }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
        ports:
          - {name: metrics, containerPort: 8080}
        startupProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 2
          failureThreshold: 90
        # A broker outage does not fail this probe. The condition StreamLagging reports it.
        livenessProbe:
          httpGet: {path: /healthz, port: metrics}
          periodSeconds: 10
          timeoutSeconds: 5
        resources: {{- toYaml $own.resources | nindent 10 }}
        securityContext: {{- include "sluice.containerSecurity" $ | nindent 10 }}
        volumeMounts:
          - {name: tmp, mountPath: /tmp}
          - {name: api-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
          {{- if $token }}
          - {name: ledger-token, mountPath: /etc/sluice/ledger, readOnly: true}
          {{- end }}
          {{- if $secretLedger }}
          - {name: urls, mountPath: /etc/sluice/urls, readOnly: true}
          {{- end }}
    volumes:
      - name: tmp
        emptyDir: {}
      {{- include "sluice.apiToken" $ | nindent 6 }}
      {{- if $token }}
      - name: ledger-token
        secret:
          secretName: {{ $token }}
          items: [{key: {{ $own.ledgerToken.key }}, path: token}]
          # Records are scored without this key. The workers that need the ledger report that it is missing.
          optional: true
      {{- end }}
      {{- with $secretLedger }}
      - name: urls
        secret:
          secretName: {{ tpl $.Values.secretUrls.existingSecret $ }}
          items: [{key: {{ . }}, path: {{ . }}}]
      {{- end }}
{{- if $own.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- merge (dict "name" $account) $metadata | toYaml | nindent 2 }}
  {{- with $own.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $metadata | nindent 2 }}
rules:
  - {apiGroups: [sluice.dev], resources: [modeldeployments], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ $namespace }}}
{{- $manager := merge (dict "name" (printf "%s-streams" (include "sluice.fullname" $))) $metadata }}
{{- if eq $manager.name $name }}{{ $_ := set $manager "name" "sluice-operator-streams" }}{{ end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $manager | nindent 2 }}
rules: {{- include "operator.streamRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $manager | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $manager.name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $ }}, namespace: {{ $.Release.Namespace }}}
{{- if $.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress{{ if $own.egressPorts }}, Egress{{ end }}]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote $.Release.Namespace }}}
          podSelector:
            matchLabels: {{- include "sluice.selector" $ | nindent 14 }}
        {{- with $.Values.networkPolicy.sources }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports: [{protocol: TCP, port: 8080}]
  {{- with $own.egressPorts }}
  egress:
    - ports:
        - {protocol: UDP, port: 53}
        {{- /* DNS, the API server, and the Pod ports of Seldon's Envoy and the ledger. */}}
        {{- $ports := list 53 443 6443 9000 8080 }}
        {{- range . }}{{ $ports = append $ports (int .) }}{{ end }}
        {{- range list $own.modelUrl $ledger }}{{ $ports = append $ports (include "sluice.urlPort" . | int) }}{{ end }}
        {{- range $ports | compact | uniq }}
        - {protocol: TCP, port: {{ . }}}
        {{- end }}
  {{- end }}
{{- end }}
{{- with $.Values.serviceMonitor }}{{- if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- merge (dict "labels" (deepCopy .labels)) $metadata | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  podMetricsEndpoints:
    - {port: metrics, interval: {{ .interval }}}
{{- end }}{{- end }}
{{- end }}
{{- end }}
