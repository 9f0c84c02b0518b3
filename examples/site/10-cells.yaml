# Two cells. Each is an ordinary cluster with its own workers and its own storage URL.
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata:
  name: a
  namespace: dragnet-site
spec:
  replicas: 1 # use 3 in production
  access: strict
  storage:
    url: s3://quickstart/cells/a
    endpoint: http://object-storage.dragnet-quickstart.svc:7070
    region: us-east-1
    allowHttp: true
    credentialsSecret: {name: object-storage}
  volume:
    size: 1Gi
  resources:
    requests: {cpu: 50m, memory: 128Mi}
---
apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata:
  name: a
  namespace: dragnet-site
spec:
  orchestratorRef: {name: a}
  replicas: 1
  cores: 1
  resources:
    requests: {cpu: 50m, memory: 256Mi}
---
apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata:
  name: b
  namespace: dragnet-site
spec:
  replicas: 1 # use 3 in production
  access: strict
  storage:
    url: s3://quickstart/cells/b
    endpoint: http://object-storage.dragnet-quickstart.svc:7070
    region: us-east-1
    allowHttp: true
    credentialsSecret: {name: object-storage}
  volume:
    size: 1Gi
  resources:
    requests: {cpu: 50m, memory: 128Mi}
---
apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata:
  name: b
  namespace: dragnet-site
spec:
  orchestratorRef: {name: b}
  replicas: 1
  cores: 1
  resources:
    requests: {cpu: 50m, memory: 256Mi}
