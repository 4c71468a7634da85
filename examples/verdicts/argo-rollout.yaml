# To release, set the image tag here and spec.model.version of the ModelDeployment to one value.
apiVersion: argoproj.io/v1alpha1
kind: Rollout
metadata:
  name: fraud
spec:
  replicas: 5
  selector:
    matchLabels: {app: fraud}
  template:
    metadata:
      labels: {app: fraud}
    spec:
      containers:
        - name: server
          image: registry.example.com/fraud:v1
          ports:
            - containerPort: 8080
  strategy:
    canary:
      # Any router that splits by request works. Without one, each connection stays with one Pod,
      # so the versions get different clients and a worse model can appear safe.
      trafficRouting:
        istio:
          virtualService: {name: fraud, routes: [predictions]}
          destinationRule: {name: fraud, stableSubsetName: stable, canarySubsetName: canary}
      steps:
        - setWeight: 20
        # Keep this step last. Nothing reads the verdict after it.
        - analysis:
            templates:
              - templateName: sluice-verdict
            args:
              - name: deployment # the name of the ModelDeployment
                value: fraud
              - name: namespace
                valueFrom:
                  fieldRef: {fieldPath: metadata.namespace}
              - name: rollout
                valueFrom:
                  fieldRef: {fieldPath: metadata.name}
              - name: candidate-hash
                valueFrom: {podTemplateHashValue: Latest}
              - name: baseline-hash
                valueFrom: {podTemplateHashValue: Stable}
---
apiVersion: v1
kind: Service
metadata:
  name: fraud
spec:
  selector: {app: fraud}
  ports:
    - {name: http, port: 8080}
---
# Every client must be in the mesh, because other clients bypass this split.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: fraud
spec:
  hosts: [fraud]
  http:
    - name: predictions
      route:
        - {destination: {host: fraud, subset: stable}, weight: 100}
        - {destination: {host: fraud, subset: canary}, weight: 0}
---
# Argo Rollouts adds the hash of each ReplicaSet to these labels.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata:
  name: fraud
spec:
  host: fraud
  subsets:
    - {name: stable, labels: {app: fraud}}
    - {name: canary, labels: {app: fraud}}
