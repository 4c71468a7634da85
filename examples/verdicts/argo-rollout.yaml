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
