{{- if .Values.webhook.enabled }}
{{- if ne (toString .Values.refuseNeighbours) "false" }}
{{- include "dragnet.refuseNeighbours" . }}
{{- end }}
# clientConfig.caBundle is omitted if the operator or cert-manager injects it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ include "dragnet.fullname" . }}
  {{- $inject := dict }}
  {{- if include "dragnet.usesCertManager" . }}
  {{- $inject = dict "cert-manager.io/inject-ca-from" (printf "%s/%s" .Release.Namespace (include "dragnet.webhookSecret" .)) }}
  {{- end }}
  {{- include "dragnet.metadata" (list . $inject dict) | nindent 2 }}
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
        resources: [yararulesets]
        operations: [CREATE, UPDATE]
        scope: Namespaced
    {{- with .Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values:
            {{- toYaml . | nindent 12 }}
    {{- end }}
{{- end }}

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
{{- range dig "namespaceSelector" "matchExpressions" list . -}}{{- $theirs = .values -}}{{- end -}}
{{- $shared := or (not $ours) (not $theirs) -}}
{{- range $ours -}}{{- $shared = or $shared (has . $theirs) -}}{{- end -}}
{{- if and $shared (ne (printf "%s/%s" $namespace $release) (printf "%s/%s" $.Release.Namespace $.Release.Name)) -}}
{{- fail (printf "the operator of release %s in namespace %s watches the same namespaces, and the two would keep replacing each other's pods; set disjoint watchNamespaces, or uninstall one" $release $namespace) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
