{{- if .Values.rbac.create }}
{{- $root := . }}
{{- $name := include "dragnet.fullname" . }}
{{- if .Values.watchNamespaces }}
{{- range .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
rules:
  {{- include "dragnet.operatorRules" $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  {{- include "dragnet.operatorSubject" $root | nindent 2 }}
{{- end }}
{{- end }}
{{- if or (not .Values.watchNamespaces) (include "dragnet.usesOwnCertificate" .) }}
---
# {{ if .Values.watchNamespaces }}Cluster-scoped permissions. The rest are in a Role in each watched namespace.{{ else }}Permissions in all namespaces. With `watchNamespaces`, they become one Role per namespace.{{ end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  {{- if not .Values.watchNamespaces }}
  {{- include "dragnet.operatorRules" . | nindent 2 }}
  {{- end }}
  {{- if include "dragnet.usesOwnCertificate" . }}
  # To inject the webhook's CA bundle.
  - apiGroups: [admissionregistration.k8s.io]
    resources: [validatingwebhookconfigurations]
    resourceNames: [{{ $name }}]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  {{- include "dragnet.operatorSubject" . | nindent 2 }}
{{- end }}
{{- if not .Values.watchNamespaces }}
---
# To sign user certificates. The API server authenticates the user and reports their permissions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-people
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list, watch]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [patch]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [dragnet.dev/people]
    verbs: [approve, sign]
  - apiGroups: [authorization.k8s.io]
    resources: [subjectaccessreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-people
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-people
subjects:
  {{- include "dragnet.operatorSubject" . | nindent 2 }}
{{- end }}
---
# Permissions in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-own
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  # Leader election. `create` and `list` cannot be limited by name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create, list, watch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update, patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # The CA for members, workers and users, and the webhook's certificate. All operator replicas share them.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "dragnet.authoritySecret" . }}{{ if .Values.authority.issuerRef }}, {{ include "dragnet.authoritySecret" . }}-issued{{ end }}{{ if include "dragnet.usesOwnCertificate" . }}, {{ include "dragnet.webhookSecret" . }}{{ end }}]
    verbs: [get, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-own
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-own
subjects:
  {{- include "dragnet.operatorSubject" . | nindent 2 }}
{{- end }}

{{- define "dragnet.operatorSubject" -}}
- kind: ServiceAccount
  name: {{ include "dragnet.serviceAccountName" . }}
  namespace: {{ .Release.Namespace }}
{{- end -}}

{{- define "dragnet.operatorRules" -}}
# Dragnet's resources: specs, statuses and finalizers.
- apiGroups: [dragnet.dev]
  resources: {{ include "dragnet.allResources" . }}
  verbs: [get, list, watch, patch]
- apiGroups: [dragnet.dev]
  resources: [orchestrators/status, scanworkers/status, batchdatasets/status, sites/status, corpora/status, yararulesets/status, alertdestinations/status, credentials/status, suppressionlists/status]
  verbs: [get, patch]
- apiGroups: [dragnet.dev]
  resources: [orchestrators/finalizers, scanworkers/finalizers, batchdatasets/finalizers, sites/finalizers, corpora/finalizers, yararulesets/finalizers, alertdestinations/finalizers, credentials/finalizers, suppressionlists/finalizers]
  verbs: [update]
# The objects that the operator creates for them.
- apiGroups: [apps]
  resources: [statefulsets, deployments]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [services, serviceaccounts, configmaps]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, list, watch, create, patch, delete]
# Workload controllers create pods. The operator deletes them for rolling updates, and deletes volumes for a recovery.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
# In each namespace, one Secret holds the certificates and tokens of managed pods, and one the orchestrators' keyring.
# OpenShift demands `delete` to change an object's owner references. The keyring has no owner.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [dragnet-identities]
  verbs: [get, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [dragnet-keyring]
  verbs: [get, create, patch]
{{- /* The value is missing after `helm upgrade --reuse-values` from a release that did not have it. */}}
{{- with dig "credentials" (list "ingest" "verdict" "rules") .Values.rbac }}
# The Secrets that the operator writes for Credentials.
- apiGroups: [""]
  resources: [secrets]
  resourceNames:
    {{- range . }}
    - dragnet-credential-{{ . }}
    {{- end }}
  verbs: [get, create, patch, delete]
{{- end }}
{{- with .Values.rbac.userSecrets }}
# The secrets of alert destinations and rule feeds. The operator cannot read users' other Secrets.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: {{ toJson . }}
  verbs: [get]
{{- end }}
{{- if .Values.watchNamespaces }}
# One user certificate per role. CertificateSigningRequests are cluster-scoped, so a namespaced operator cannot sign them.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [dragnet-viewer, dragnet-analyst, dragnet-curator, dragnet-admin]
  verbs: [get, create, patch, delete]
{{- end }}
{{- with include "dragnet.formerSecrets" . }}
# Admin tokens of servers that an older operator started, needed until those servers are replaced.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ . }}]
  verbs: [get]
{{- end }}
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

{{/* The legacy token Secrets of existing datasets. Empty with `helm template`, which cannot query the cluster. */}}
{{- define "dragnet.formerSecrets" -}}
{{- $names := list -}}
{{- if and .Release.IsUpgrade (.Capabilities.APIVersions.Has "dragnet.dev/v1alpha1/BatchDataset") -}}
{{- range $namespace := default (list "") .Values.watchNamespaces -}}
{{- range (lookup "dragnet.dev/v1alpha1" "BatchDataset" $namespace "").items -}}
{{- $secret := printf "%s-kv-admin" .metadata.name -}}
{{- if contains $secret (toJson (lookup "apps/v1" "StatefulSet" .metadata.namespace (printf "%s-kv" .metadata.name))) -}}
{{- $names = append $names $secret -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- join ", " (uniq $names) -}}
{{- end -}}
