apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main, namespace: hunting}
spec:
  replicas: 3 # tolerates the loss of one member
  access: strict # clients need a certificate (mTLS)
  storage:
    url: s3://my-bucket/dragnet
    region: us-east-1
    credentialsSecret: {name: bucket}
  backup:
    url: s3://my-backups/dragnet
    credentials: # separate keys, so that backups survive a leak of the others
      region: us-east-1
      credentialsSecret: {name: backups}
    interval: 15m
    keep: 288 # 3 days
  bootstrap: {policy: RestoreOrEmpty} # after a disaster, restores the newest backup
  forgetAfter: 30d # retention of old ruleset versions, and of the results of deleted files
  volume: {size: 10Gi}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  web:
    replicas: 2
    ingress:
      host: dragnet.example.com
      tlsSecret: {name: dragnet-tls}
    trustedProxies: [10.42.7.0/24] # only the Ingress controller's addresses
    oidc:
      issuer: https://login.example.com
      clientId: dragnet
      clientSecret: {name: dragnet-login}
      grants:
        - {group: incident-response, role: analyst, tenant: hunting}
        - {group: platform, role: admin, tenant: "*"}
    resources:
      requests: {cpu: 100m, memory: 512Mi}
      limits: {memory: 2Gi}
---
apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {name: known, namespace: hunting}
spec:
  storageFrom: {name: main}
  source:
    storage: {url: "s3://my-bucket/known/known.csv"}
    format: csv
    key: sha256
  versions: {url: "s3://my-bucket/datasets/known"}
  build:
    schedule: "30 2 * * *" # skipped if the source has not changed
    keep: 7
    resources:
      requests: {cpu: 500m, memory: 1Gi}
      limits: {memory: 2Gi}
  replicas: 2
  volume: {size: 10Gi}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
---
apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata: {name: main, namespace: hunting}
spec:
  autoscaling: {minReplicas: 2, maxReplicas: 10}
  cores: 2
  datasets: [known]
  resources:
    requests: {cpu: 2, memory: 2Gi}
    limits: {memory: 5Gi} # at least 2Gi for each core, plus 512Mi
---
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: samples, namespace: hunting}
spec:
  url: s3://my-bucket/samples
  datasets: ["known:good"] # sets `known_good` for the files that it lists
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: ransomware, namespace: hunting}
spec:
  sources:
    - name: notes.yar
      inline: |
        rule ransom_note
        {
            meta:
                severity = "high"
            strings:
                $encrypted = "files have been encrypted" nocase
                $pay = "bitcoin" nocase
            condition:
                all of them and not known_good
        }
---
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {name: siem, namespace: hunting}
spec:
  format: ocsf
  url: https://siem.example.com/dragnet
  secretFrom: {key: siem} # of the Secret dragnet-alerts
  filter: {minSeverity: medium}
