{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "dragnet.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict .Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "dragnet.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      {{- with include "dragnet.scraping" . | trim }}
      {{- . | nindent 6 }}
      {{- end }}
      # The operator's metrics carry each resource's `namespace`, which Prometheus would otherwise replace with the operator's.
      honorLabels: true
---
# All managed pods serve /metrics on a port with the same name.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "dragnet.fullname" . }}-operands
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict .Values.podMonitor.labels) | nindent 2 }}
spec:
  namespaceSelector:
    {{- with .Values.watchNamespaces }}
    matchNames:
      {{- toYaml . | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/part-of: dragnet
      app.kubernetes.io/managed-by: dragnet-operator
  podTargetLabels:
    - app.kubernetes.io/component
    - app.kubernetes.io/instance
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      {{- with include "dragnet.scraping" . | trim }}
      {{- . | nindent 6 }}
      {{- end }}
{{- end }}

{{- define "dragnet.scraping" -}}
{{- with .Values.metrics.tokenSecret }}
authorization:
  credentials: {name: {{ . }}, key: token}
{{- end }}
{{- if .Values.metrics.tls }}
scheme: https
tlsConfig:
  ca:
    secret: {name: {{ include "dragnet.authoritySecret" . }}, key: ca.crt}
  serverName: metrics.dragnet
{{- end }}
{{- end -}}
