{{- define "dragnet.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Base name of all objects: `dragnet-operator` for the release dragnet. Leaves room for the longest suffix, `-webhook-issuer`. */}}
{{- define "dragnet.fullname" -}}
{{- $name := include "dragnet.name" . -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 48 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- printf "%s-operator" (.Release.Name | trunc 39 | trimSuffix "-") -}}
{{- else -}}
{{- printf "%s-operator" (printf "%s-%s" .Release.Name $name | trunc 39 | trimSuffix "-") -}}
{{- end -}}
{{- end -}}

{{- define "dragnet.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "dragnet.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "dragnet.selectorLabels" -}}
app.kubernetes.io/name: {{ include "dragnet.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: operator
{{- end -}}

{{- define "dragnet.ownLabels" -}}
{{ include "dragnet.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/part-of: dragnet
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* Merges the chart's labels with those in (list . extra-labels). The chart's take precedence, because selectors and policies rely on them. */}}
{{- define "dragnet.labels" -}}
{{- $root := index . 0 -}}
{{- toYaml (merge (include "dragnet.ownLabels" $root | fromYaml) (index . 1) $root.Values.commonLabels) -}}
{{- end -}}

{{/* Renders all of `metadata` except the name. Takes (list . extra-annotations extra-labels). */}}
{{- define "dragnet.metadata" -}}
{{- $root := index . 0 -}}
labels:
  {{- include "dragnet.labels" (list $root (index . 2)) | nindent 2 }}
{{- with merge (dict) (index . 1) $root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "dragnet.image" -}}
{{- $image := .Values.image -}}
{{- $name := $image.repository -}}
{{- if $image.registry -}}{{- $name = printf "%s/%s" (trimSuffix "/" $image.registry) $name -}}{{- end -}}
{{- if $image.digest -}}
{{- printf "%s@%s" $name $image.digest -}}
{{- else -}}
{{- printf "%s:%s" $name (default .Chart.AppVersion $image.tag) -}}
{{- end -}}
{{- end -}}

{{/* OpenShift assigns user and group IDs per namespace, and rejects pods that request others. */}}
{{- define "dragnet.isOpenshift" -}}
{{- if eq (toString .Values.openshift) "auto" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}true{{- end -}}
{{- else if eq (toString .Values.openshift) "true" -}}true{{- end -}}
{{- end -}}

{{/* The value is missing after `helm upgrade --reuse-values` from a release that did not have it. */}}
{{- define "dragnet.isGke" -}}
{{- $gke := toString .Values.gke -}}
{{- if or (eq $gke "true") (and (ne $gke "false") (contains "-gke." .Capabilities.KubeVersion.Version)) -}}true{{- end -}}
{{- end -}}

{{- define "dragnet.hasLoginRole" -}}
{{- if and .Values.rbac.create .Values.rbac.login (not .Values.watchNamespaces) -}}true{{- end -}}
{{- end -}}

{{/* The subjects that may request a certificate, as a JSON list.
Without a list in the values, an upgrade keeps those of the existing binding. If it cannot see the cluster, which the
built-in role cluster-admin shows, it assumes the binding of releases that had no such value. */}}
{{- define "dragnet.loginSubjects" -}}
{{- $subjects := list -}}
{{- $api := "rbac.authorization.k8s.io" -}}
{{- if kindIs "slice" .Values.rbac.loginSubjects -}}
{{- range .Values.rbac.loginSubjects -}}
{{- $subjects = append $subjects (ternary . (merge (dict "apiGroup" $api) .) (eq .kind "ServiceAccount")) -}}
{{- end -}}
{{- else if .Release.IsUpgrade -}}
{{- $binding := lookup (printf "%s/v1" $api) "ClusterRoleBinding" "" (printf "%s-login" (include "dragnet.fullname" .)) -}}
{{- if $binding -}}
{{- $subjects = default (list) $binding.subjects -}}
{{- else if not (lookup (printf "%s/v1" $api) "ClusterRole" "" "cluster-admin") -}}
{{- $subjects = list (dict "kind" "Group" "apiGroup" $api "name" "system:authenticated") -}}
{{- end -}}
{{- end -}}
{{- toJson $subjects -}}
{{- end -}}

{{- define "dragnet.podSecurityContext" -}}
{{- $chosen := ternary (list "runAsUser" "runAsGroup" "fsGroup") list (eq (include "dragnet.isOpenshift" .) "true") -}}
{{- $context := dict -}}
{{- range $key, $value := .Values.podSecurityContext -}}
{{- if not (has $key $chosen) -}}{{- $_ := set $context $key $value -}}{{- end -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{/* The `affinity` value, restricted to the image's architectures. Terms are alternatives, so each gets the requirement.
Without `image.architectures`, amd64 is only preferred, because the image may have been built for another architecture. */}}
{{- define "dragnet.affinity" -}}
{{- $affinity := deepCopy .Values.affinity -}}
{{- with .Values.image.architectures -}}
{{- $isFor := dict "key" "kubernetes.io/arch" "operator" "In" "values" . -}}
{{- $ofNodes := default (dict) $affinity.nodeAffinity -}}
{{- $required := default (dict) $ofNodes.requiredDuringSchedulingIgnoredDuringExecution -}}
{{- $terms := list -}}
{{- range default (list (dict)) $required.nodeSelectorTerms -}}
{{- $terms = append $terms (set . "matchExpressions" (append (default (list) .matchExpressions) $isFor)) -}}
{{- end -}}
{{- $_ := set $ofNodes "requiredDuringSchedulingIgnoredDuringExecution" (set $required "nodeSelectorTerms" $terms) -}}
{{- $_ := set $affinity "nodeAffinity" $ofNodes -}}
{{- else -}}
{{- if not $affinity.nodeAffinity -}}
{{- $usual := dict "matchExpressions" (list (dict "key" "kubernetes.io/arch" "operator" "In" "values" (list "amd64"))) -}}
{{- $preferred := list (dict "weight" 100 "preference" $usual) -}}
{{- $_ := set $affinity "nodeAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred) -}}
{{- end -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}

{{- define "dragnet.operandImage" -}}
{{- default (include "dragnet.image" .) .Values.operandImage -}}
{{- end -}}

{{- define "dragnet.authoritySecret" -}}
{{- printf "%s-authority" (include "dragnet.fullname" .) -}}
{{- end -}}

{{- define "dragnet.webhookSecret" -}}
{{- if eq .Values.webhook.certificate "existingSecret" -}}
{{- .Values.webhook.existingSecret.name -}}
{{- else -}}
{{- printf "%s-webhook" (include "dragnet.fullname" .) -}}
{{- end -}}
{{- end -}}

{{- define "dragnet.usesOwnCertificate" -}}
{{- if and .Values.webhook.enabled (eq .Values.webhook.certificate "own") -}}true{{- end -}}
{{- end -}}

{{/* Whether the operator mounts its webhook certificate from a Secret that another tool manages. */}}
{{- define "dragnet.mountsCertificate" -}}
{{- if and .Values.webhook.enabled (ne .Values.webhook.certificate "own") -}}true{{- end -}}
{{- end -}}

{{- define "dragnet.usesCertManager" -}}
{{- if and .Values.webhook.enabled (eq .Values.webhook.certificate "certManager") -}}true{{- end -}}
{{- end -}}

{{/* Plural resource names of the CRDs, for RBAC rules. */}}
{{- define "dragnet.platformResources" -}}
[orchestrators, scanworkers, batchdatasets, sites, alertdestinations]
{{- end -}}
{{- define "dragnet.analystResources" -}}
[corpora, yararulesets, credentials, suppressionlists]
{{- end -}}
{{- define "dragnet.allResources" -}}
[orchestrators, scanworkers, batchdatasets, sites, corpora, yararulesets, alertdestinations, credentials, suppressionlists]
{{- end -}}
