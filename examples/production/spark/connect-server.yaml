# A Spark Connect server that starts executor Pods on demand. See docs/guides/large-tables.md.
# Apply it in the namespace of the pipeline steps, after you set the image and the storage class.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: spark-staging}
spec:
  accessModes: [ReadWriteMany]
  # storageClassName: a class that supports ReadWriteMany, such as NFS, EFS or Filestore
  resources: {requests: {storage: 200Gi}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: spark}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: spark}
rules:
- apiGroups: [""]
  resources: [pods, configmaps, services, persistentvolumeclaims]
  verbs: [create, get, list, watch, patch, update, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: spark}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: spark}
subjects: [{kind: ServiceAccount, name: spark}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: spark}
data:
  spark.conf: |
    spark.master k8s://https://kubernetes.default.svc:443
    spark.kubernetes.executor.podTemplateFile /etc/spark/executor.yaml
    spark.dynamicAllocation.enabled true
    spark.dynamicAllocation.shuffleTracking.enabled true
    spark.dynamicAllocation.shuffleTracking.timeout 30m
    spark.dynamicAllocation.maxExecutors 8
    spark.driver.memory 2g
    spark.executor.cores 2
    spark.executor.memory 4g
    # Sluice's Python processes use this memory: allow 1.5 GiB for each core.
    spark.executor.memoryOverhead 3g
  executor.yaml: |
    apiVersion: v1
    kind: Pod
    metadata: {labels: {app.kubernetes.io/part-of: spark}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: executor
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        env:
        - {name: AWS_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: sluice-pipeline, key: AWS_ACCESS_KEY_ID, optional: true}}}
        - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: sluice-pipeline, key: AWS_SECRET_ACCESS_KEY, optional: true}}}
        envFrom: [{configMapRef: {name: sluice-pipeline, optional: true}}]
        volumeMounts: [{name: staging, mountPath: /mnt/staging}]
      volumes: [{name: staging, persistentVolumeClaim: {claimName: spark-staging}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: spark}
spec:
  strategy: {type: Recreate} # a session lives in one server, so there is only one replica
  selector: {matchLabels: {app.kubernetes.io/name: spark-connect}}
  template:
    metadata: {labels: {app.kubernetes.io/name: spark-connect, app.kubernetes.io/part-of: spark}}
    spec:
      serviceAccountName: spark
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
      containers:
      - name: server
        image: &image registry.example/sluice-spark:0.5.0
        args:
        - /opt/spark/bin/spark-submit
        - --properties-file=/etc/spark/spark.conf
        - --conf=spark.kubernetes.container.image=$(EXECUTOR_IMAGE)
        - --conf=spark.kubernetes.namespace=$(NAMESPACE)
        - --conf=spark.kubernetes.driver.pod.name=$(POD_NAME)
        - --conf=spark.driver.host=$(POD_IP)
        - --class=org.apache.spark.sql.connect.service.SparkConnectServer
        - spark-internal
        env:
        - {name: EXECUTOR_IMAGE, value: *image}
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        ports: [{name: connect, containerPort: 15002}]
        readinessProbe: {tcpSocket: {port: connect}}
        resources: {requests: {cpu: "1", memory: 3Gi}, limits: {memory: 3Gi}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: staging, mountPath: /mnt/staging}
        - {name: settings, mountPath: /etc/spark}
      volumes:
      - {name: staging, persistentVolumeClaim: {claimName: spark-staging}}
      - {name: settings, configMap: {name: spark}}
---
apiVersion: v1
kind: Service
metadata: {name: spark}
spec:
  selector: {app.kubernetes.io/name: spark-connect}
  ports: [{name: connect, port: 15002}]
---
# A client of the server can run any code in its Pods, so admit only this namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: spark}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/part-of: spark}}
  ingress: [{from: [{podSelector: {}}]}]
