{{- if .Values.rbac.aggregate }}
{{- $name := include "dragnet.fullname" . }}
{{- $toView := dict "rbac.authorization.k8s.io/aggregate-to-view" "true" "rbac.authorization.k8s.io/aggregate-to-edit" "true" "rbac.authorization.k8s.io/aggregate-to-admin" "true" }}
{{- $toEdit := dict "rbac.authorization.k8s.io/aggregate-to-edit" "true" "rbac.authorization.k8s.io/aggregate-to-admin" "true" }}
{{- $toAdmin := dict "rbac.authorization.k8s.io/aggregate-to-admin" "true" }}
# Users with the `view` role can read all Dragnet resources in the namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  {{- include "dragnet.metadata" (list . dict $toView) | nindent 2 }}
rules:
  - apiGroups: [dragnet.dev]
    resources: {{ include "dragnet.allResources" . }}
    verbs: [get, list, watch]
  {{- with include "dragnet.certificateOf" (list . "dragnet-viewer") }}
  {{- nindent 2 . }}
  {{- end }}
---
# Users with the `edit` role manage corpora, rulesets, credentials and suppressions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  {{- include "dragnet.metadata" (list . dict $toEdit) | nindent 2 }}
rules:
  - apiGroups: [dragnet.dev]
    resources: {{ include "dragnet.analystResources" . }}
    verbs: [create, update, patch, delete]
  {{- with include "dragnet.certificateOf" (list . "dragnet-analyst, dragnet-curator") }}
  {{- nindent 2 . }}
  {{- end }}
---
# Users with the `admin` role manage the infrastructure. These kinds refer to images, Secrets, volumes and
# network addresses.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-admin
  {{- include "dragnet.metadata" (list . dict $toAdmin) | nindent 2 }}
rules:
  - apiGroups: [dragnet.dev]
    resources: {{ include "dragnet.platformResources" . }}
    verbs: [create, update, patch, delete]
  - apiGroups: [dragnet.dev]
    resources: [orchestrators/scale, scanworkers/scale, batchdatasets/scale]
    verbs: [get, update, patch]
  {{- with include "dragnet.certificateOf" (list . "dragnet-admin") }}
  {{- nindent 2 . }}
  {{- end }}
---
# Bound in a namespace, lets a user write rules and use `kubectl dragnet` as an analyst. Unlike `edit`, it does not allow
# reading the namespace's Secrets. The built-in role `admin` has all of these permissions, so its users can bind this role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-analyst
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  - apiGroups: [dragnet.dev]
    resources: {{ include "dragnet.allResources" . }}
    verbs: [get, list, watch]
  - apiGroups: [dragnet.dev]
    resources: [yararulesets]
    verbs: [create, update, patch, delete]
  {{- include "dragnet.portForwardRules" . | nindent 2 }}
  {{- with include "dragnet.certificateOf" (list . "dragnet-analyst") }}
  {{- nindent 2 . }}
  {{- end }}
---
# Bound in a Site's namespace, lets its tenants' users reach the router with `kubectl dragnet`. It gives no Dragnet role.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-site-connect
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  {{- include "dragnet.portForwardRules" . | nindent 2 }}
{{- end }}
{{- if include "dragnet.hasLoginRole" . }}
---
# Allows requesting a certificate, as `dragnet login` does. The operator derives its role from the user's other permissions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "dragnet.fullname" . }}-login
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
rules:
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [create, get]
{{- $subjects := include "dragnet.loginSubjects" . | fromJsonArray }}
{{- if $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "dragnet.fullname" . }}-login
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "dragnet.fullname" . }}-login
subjects:
  {{- toYaml $subjects | nindent 2 }}
{{- end }}
{{- end }}

{{/* Takes (list root secrets). With `watchNamespaces`, permission to read one of these Secrets grants its Dragnet role. */}}
{{- define "dragnet.certificateOf" -}}
{{- if (index . 0).Values.watchNamespaces -}}
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ index . 1 }}]
  verbs: [get]
{{- end -}}
{{- end -}}

{{/* The permissions that `kubectl port-forward` needs. */}}
{{- define "dragnet.portForwardRules" -}}
- apiGroups: [""]
  resources: [services]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list]
- apiGroups: [""]
  resources: [pods/portforward]
  verbs: [get, create]
{{- end -}}
