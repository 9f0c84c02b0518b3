{{- if .Values.networkPolicy.enabled }}
{{- $name := include "dragnet.fullname" . }}
# Denies all traffic to and from the pods of this release. Policies are additive, and those below allow what is needed.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-default-deny
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ include "dragnet.name" . }}
      app.kubernetes.io/instance: {{ .Release.Name }}
  policyTypes: [Ingress, Egress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dragnet.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- if .Values.webhook.enabled }}
    # The API server calls the webhook from addresses that no pod selector matches.
    - ports:
        - port: {{ .Values.webhook.port }}
          protocol: TCP
      {{- with .Values.networkPolicy.apiServer.cidrs }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ . | quote }}}
        {{- end }}
      {{- end }}
    {{- end }}
    - ports:
        - port: {{ .Values.httpPort }}
          protocol: TCP
        {{- include "dragnet.tunnelPort" . }}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: {{ .Release.Name }}
              app.kubernetes.io/component: test
        {{- with .Values.networkPolicy.metricsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- if .Values.networkPolicy.istioAmbient }}
    {{- include "dragnet.ingressForProbes" . | nindent 4 }}
    {{- end }}
  egress:
    {{- include "dragnet.egressToDns" . | nindent 4 }}
    # The API server, which pod selectors do not match.
    - ports:
        {{- range .Values.networkPolicy.apiServer.ports }}
        - port: {{ . }}
          protocol: TCP
        {{- end }}
      {{- with .Values.networkPolicy.apiServer.cidrs }}
      to:
        {{- range . }}
        - ipBlock: {cidr: {{ . | quote }}}
        {{- end }}
      {{- end }}
    # Orchestrators, routers and the admin API of dataset servers, in any namespace.
    - ports:
        - port: 7601
          protocol: TCP
        - port: 9121
          protocol: TCP
        {{- include "dragnet.tunnelPort" . }}
      to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/part-of: dragnet
              app.kubernetes.io/managed-by: dragnet-operator
    {{- with .Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ include "dragnet.name" . }}
      app.kubernetes.io/instance: {{ .Release.Name }}
      app.kubernetes.io/component: test
  policyTypes: [Egress]
  egress:
    {{- include "dragnet.egressToDns" . | nindent 4 }}
    - ports:
        - port: {{ .Values.httpPort }}
          protocol: TCP
        {{- include "dragnet.tunnelPort" . }}
      to:
        - podSelector:
            matchLabels:
              {{- include "dragnet.selectorLabels" . | nindent 14 }}
{{- end }}

{{- define "dragnet.egressToDns" -}}
# DNS. It may listen on a node's address, so there is no selector. OpenShift's DNS pods listen on 5353.
- ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
{{- end -}}

{{/* Adds the HBONE tunnel of Istio's ambient mode to a rule's ports, already indented. The tunnel leads to every port of
a pod, so scrapers may use it only if the pod serves no data. */}}
{{- define "dragnet.tunnelPort" -}}
{{- if .Values.networkPolicy.istioAmbient }}
        - port: 15008
          protocol: TCP
{{- end }}
{{- end -}}

{{/* Takes (list root peers). Renders an indented ingress rule for the tunnel alone, or nothing without peers. */}}
{{- define "dragnet.ingressForTunnel" -}}
{{- $port := include "dragnet.tunnelPort" (index . 0) -}}
{{- if and $port (index . 1) }}
    - ports:
        {{- $port }}
      from:
        {{- toYaml (index . 1) | nindent 8 }}
{{- end }}
{{- end -}}

{{- define "dragnet.ingressForProbes" -}}
# In Istio's ambient mode, the kubelet's probes come from these addresses.
- from:
    - ipBlock: {cidr: 169.254.7.127/32}
    - ipBlock: {cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"}
{{- end -}}
