apiVersion: v2
name: dragnet
description: Kubernetes operator for Dragnet, which scans stored files with YARA continuously and retroactively
type: application
version: 0.8.0
appVersion: 0.8.0
# Needed for the CEL functions in the CRDs and for the `pod-index` label of StatefulSet pods.
kubeVersion: ">=1.33.0-0"
keywords: [yara, malware, threat-hunting, operator]
# `charts/dragnet-crds` is a symlink to the sibling chart, so a checkout needs no `helm dependency build`.
dependencies:
  - name: dragnet-crds
    version: 0.8.0
    repository: file://../dragnet-crds
    condition: installCrds
annotations:
  artifacthub.io/category: security
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Full Lifecycle
  artifacthub.io/prerelease: "true"
  artifacthub.io/crds: |
    - kind: Orchestrator
      version: v1alpha1
      name: orchestrators.dragnet.dev
      displayName: Orchestrator
      description: A Raft cluster that tracks pending scans and assigns them to workers
    - kind: ScanWorker
      version: v1alpha1
      name: scanworkers.dragnet.dev
      displayName: Scan worker
      description: A pool of scan workers that can scale with the backlog
    - kind: BatchDataset
      version: v1alpha1
      name: batchdatasets.dragnet.dev
      displayName: Batch dataset
      description: Versioned key-value data, built in batches and served over the Redis protocol
    - kind: Site
      version: v1alpha1
      name: sites.dragnet.dev
      displayName: Site
      description: Several Orchestrators behind one router, shared by the tenants of other namespaces
    - kind: Corpus
      version: v1alpha1
      name: corpora.dragnet.dev
      displayName: Corpus
      description: A set of files in object storage that is scanned continuously
    - kind: YaraRuleset
      version: v1alpha1
      name: yararulesets.dragnet.dev
      displayName: YARA ruleset
      description: A versioned set of YARA rules
    - kind: AlertDestination
      version: v1alpha1
      name: alertdestinations.dragnet.dev
      displayName: Alert destination
      description: A webhook, Splunk HEC endpoint or Slack channel that receives new findings
    - kind: Credential
      version: v1alpha1
      name: credentials.dragnet.dev
      displayName: Credential
      description: A token or client certificate that the operator writes to a Secret, rotates and revokes
    - kind: SuppressionList
      version: v1alpha1
      name: suppressionlists.dragnet.dev
      displayName: Suppression list
      description: Suppressions of known false positives, by file hash or by rule and path
