apiVersion: v1
kind: Pod
metadata: {name: regions, labels: {app: regions}}
spec:
  containers:
    - name: server
      image: acme/regions:1
      args: [uvicorn, "app:app", --host=0.0.0.0, --no-access-log]
      env: [{name: HOME, value: /tmp}]
      resources: {requests: {cpu: 50m}}
      securityContext:
        runAsUser: 65534
        runAsNonRoot: true
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
        seccompProfile: {type: RuntimeDefault}
---
apiVersion: v1
kind: Service
metadata: {name: regions}
spec:
  selector: {app: regions}
  ports: [{port: 8080, targetPort: 8000}]
