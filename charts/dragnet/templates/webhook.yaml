{{- if .Values.webhook.enabled }}
{{- if ne (toString .Values.refuseNeighbours) "false" }}
{{- include "dragnet.refuseNeighbours" . }}
{{- end }}
# clientConfig.caBundle is omitted if the operator or cert-manager injects it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ include "dragnet.fullname" . }}
  {{- /* Stops AKS from editing namespaceSelector. */}}
  {{- $annotations := dict "admissions.enforcer/disabled" "true" }}
  {{- if include "dragnet.usesCertManager" . }}
  {{- $_ := set $annotations "cert-manager.io/inject-ca-from" (printf "%s/%s" .Release.Namespace (include "dragnet.webhookSecret" .)) }}
  {{- end }}
  {{- include "dragnet.metadata" (list . $annotations dict) | nindent 2 }}
webhooks:
  - name: yararulesets.dragnet.dev
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: {{ .Values.webhook.failurePolicy }}
    timeoutSeconds: {{ .Values.webhook.timeoutSeconds }}
    matchPolicy: Equivalent
    clientConfig:
      service:
        name: {{ include "dragnet.fullname" . }}
        namespace: {{ .Release.Namespace }}
        path: /validate-yararuleset
        port: 443
      {{- if eq .Values.webhook.certificate "existingSecret" }}
      caBundle: {{ b64enc .Values.webhook.existingSecret.caBundle }}
      {{- end }}
    rules:
      - apiGroups: [dragnet.dev]
        apiVersions: [v1alpha1]
        resources: [yararulesets, corpora, alertdestinations, suppressionlists]
        operations: [CREATE, UPDATE]
        scope: Namespaced
    {{- with include "dragnet.namespaceSelector" . | fromJson }}
    namespaceSelector:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}

{{/* The webhook's selector, as JSON: the watched namespaces, and everything that others have added to the live selector.
Server-side apply treats a selector as one value, so after an edit by AKS it accepts only an equal one. */}}
{{- define "dragnet.namespaceSelector" -}}
{{- $selector := dict -}}
{{- $expressions := list -}}
{{- with .Values.watchNamespaces -}}
{{- $expressions = list (dict "key" "kubernetes.io/metadata.name" "operator" "In" "values" .) -}}
{{- end -}}
{{- with (lookup "admissionregistration.k8s.io/v1" "ValidatingWebhookConfiguration" "" (include "dragnet.fullname" .)).webhooks -}}
{{- $live := default dict (first .).namespaceSelector -}}
{{- $selector = pick $live "matchLabels" -}}
{{- range $live.matchExpressions -}}
{{- if not (include "dragnet.listsNamespaces" .) -}}{{- $expressions = append $expressions . -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- with $expressions -}}{{- $_ := set $selector "matchExpressions" . -}}{{- end -}}
{{- toJson $selector -}}
{{- end -}}

{{/* Whether a selector's expression is the list of watched namespaces. */}}
{{- define "dragnet.listsNamespaces" -}}
{{- if and (eq .key "kubernetes.io/metadata.name") (eq .operator "In") -}}true{{- end -}}
{{- end -}}

{{/* Two operators that watch one namespace would keep replacing each other's pods. Each operator's webhook configuration lists its
namespaces. `helm template` cannot query the cluster, so it skips this check. */}}
{{- define "dragnet.refuseNeighbours" -}}
{{- $ours := .Values.watchNamespaces -}}
{{- range (lookup "admissionregistration.k8s.io/v1" "ValidatingWebhookConfiguration" "" "").items -}}
{{- $labels := default dict .metadata.labels -}}
{{- $release := get $labels "app.kubernetes.io/instance" -}}
{{- range ternary .webhooks list (eq (get $labels "app.kubernetes.io/part-of") "dragnet") -}}
{{- $namespace := .clientConfig.service.namespace -}}
{{- $theirs := list -}}
{{- range dig "namespaceSelector" "matchExpressions" list . -}}
{{- if include "dragnet.listsNamespaces" . -}}{{- $theirs = .values -}}{{- end -}}
{{- end -}}
{{- $shared := or (not $ours) (not $theirs) -}}
{{- range $ours -}}{{- $shared = or $shared (has . $theirs) -}}{{- end -}}
{{- if and $shared (ne (printf "%s/%s" $namespace $release) (printf "%s/%s" $.Release.Namespace $.Release.Name)) -}}
{{- fail (printf "the operator of release %s in namespace %s watches the same namespaces, and the two would keep replacing each other's pods; set disjoint watchNamespaces, or uninstall one" $release $namespace) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
