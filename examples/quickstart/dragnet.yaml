apiVersion: dragnet.dev/v1alpha1
kind: Orchestrator
metadata: {name: main}
spec:
  replicas: 1 # use 3 in production
  web: {}
  storage:
    url: s3://my-bucket/dragnet
    region: us-east-1 # outside AWS, add `endpoint`
    credentialsSecret: {name: bucket}
  backup: {url: "s3://my-bucket/backups", interval: 15m, keep: 288} # 3 days
  bootstrap: {policy: RestoreOrEmpty} # after a disaster, restores the newest backup
  forgetAfter: 30d # retention of old ruleset versions, and of the results of deleted files
---
apiVersion: dragnet.dev/v1alpha1
kind: ScanWorker
metadata: {name: main}
spec: {replicas: 1}
---
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {name: samples}
spec: {url: "s3://my-bucket/samples"}
---
apiVersion: dragnet.dev/v1alpha1
kind: YaraRuleset
metadata: {name: first-rules}
spec:
  sources: [{name: first.yar, inline: "rule any_file { condition: filesize > 0 }"}]
