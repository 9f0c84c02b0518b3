apiVersion: v2
name: dragnet-crds
description: Dragnet's CRDs, in a separate chart so that Helm upgrades them and they outlive the operator
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.33.0-0"
keywords: [yara, malware, threat-hunting, crds]
annotations:
  artifacthub.io/category: security
  artifacthub.io/license: Apache-2.0
  artifacthub.io/prerelease: "true"
