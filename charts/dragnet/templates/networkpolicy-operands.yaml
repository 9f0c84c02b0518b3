{{- if .Values.networkPolicy.enabled }}
{{- $root := . }}
{{- $labels := dict "app.kubernetes.io/part-of" "dragnet" "app.kubernetes.io/managed-by" "dragnet-operator" }}
{{- range $namespace := default .Values.watchNamespaces .Values.networkPolicy.operandNamespaces }}
---
# Denies all traffic to and from the managed pods in {{ $namespace }}. The policies below allow what each component needs.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-default-deny
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
  policyTypes: [Ingress, Egress]
{{- if $root.Values.networkPolicy.istioAmbient }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-probes
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- include "dragnet.ingressForProbes" $root | nindent 4 }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-orchestrator
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: orchestrator
  policyTypes: [Ingress, Egress]
  ingress:
    # Other members, workers, the operator and CLI users.
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      from:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
        {{- include "dragnet.operatorPeer" $root | nindent 8 }}
        {{- with $root.Values.networkPolicy.clientsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- include "dragnet.ingressForMetrics" (list $root 7690) | nindent 4 }}
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
    {{- with $root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- with $root.Values.networkPolicy.proxyEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- with $root.Values.networkPolicy.orchestratorEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      to:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: orchestrator
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-scan-worker
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: scan-worker
  policyTypes: [Ingress, Egress]
  ingress:
    {{- include "dragnet.ingressForMetrics" (list $root 7691) | nindent 4 }}
    {{- include "dragnet.ingressForTunnel" (list $root $root.Values.networkPolicy.metricsFrom) }}
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
    {{- with $root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      to:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: orchestrator
    - ports:
        - port: 6379
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      to:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: kv-server
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-kv-server
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: kv-server
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - port: 6379
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      from:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
        {{- with $root.Values.networkPolicy.clientsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- include "dragnet.ingressForTunnel" (list $root (fromYamlArray (include "dragnet.operatorPeer" $root))) }}
    # Metrics and the admin API share a port. The admin API requires a token.
    - ports:
        - port: 9121
          protocol: TCP
      from:
        {{- include "dragnet.operatorPeer" $root | nindent 8 }}
        {{- with $root.Values.networkPolicy.metricsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
    {{- with $root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-dataset-build
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: dataset-build
  policyTypes: [Egress]
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
{{- range $component := list "router" "site-controller" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-{{ $component }}
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- if eq $component "router" }}
    # The web server, the operator and CLI users. The Site's own policy adds the namespaces of its tenants.
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      from:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: site-web
        {{- include "dragnet.operatorPeer" $root | nindent 8 }}
        {{- with $root.Values.networkPolicy.clientsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- else }}
    {{- include "dragnet.ingressForTunnel" (list $root $root.Values.networkPolicy.metricsFrom) }}
    {{- end }}
    {{- include "dragnet.ingressForMetrics" (list $root 7692) | nindent 4 }}
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
    {{- with $root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      to:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: orchestrator
{{- end }}
{{- range $component, $backend := dict "web" "orchestrator" "site-web" "router" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dragnet-{{ $component }}
  namespace: {{ $namespace }}
  {{- include "dragnet.metadata" (list $root dict dict) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $labels | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- with $root.Values.networkPolicy.clientsFrom }}
    # With `spec.web.ingress`, the resource's own policy adds all other sources.
    - ports:
        - port: 7680
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- include "dragnet.ingressForMetrics" (list $root 7693) | nindent 4 }}
  egress:
    {{- include "dragnet.egressToDns" $root | nindent 4 }}
    {{- include "dragnet.egressToStorage" $root | nindent 4 }}
    {{- with $root.Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- with $root.Values.networkPolicy.proxyEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    - ports:
        - port: 7601
          protocol: TCP
        {{- include "dragnet.tunnelPort" $root }}
      to:
        - podSelector:
            matchLabels:
              {{- toYaml $labels | nindent 14 }}
              app.kubernetes.io/component: {{ $backend }}
{{- end }}
{{- end }}
{{- end }}

{{- define "dragnet.operatorPeer" -}}
- namespaceSelector:
    matchLabels:
      kubernetes.io/metadata.name: {{ .Release.Namespace }}
  podSelector:
    matchLabels:
      {{- include "dragnet.selectorLabels" . | nindent 6 }}
{{- end -}}

{{/* Takes (list root port). Renders nothing without peers, because a rule without `from` allows all traffic. */}}
{{- define "dragnet.ingressForMetrics" -}}
{{- $port := index . 1 -}}
{{- with (index . 0).Values.networkPolicy.metricsFrom -}}
- ports:
    - port: {{ $port }}
      protocol: TCP
  from:
    {{- toYaml . | nindent 4 }}
{{- end -}}
{{- end -}}

{{- define "dragnet.egressToStorage" -}}
- ports:
    {{- range .Values.networkPolicy.objectStorage.ports }}
    - port: {{ . }}
      protocol: TCP
    {{- end }}
  {{- with .Values.networkPolicy.objectStorage.cidrs }}
  to:
    {{- range . }}
    - ipBlock: {cidr: {{ . | quote }}}
    {{- end }}
  {{- end }}
# The EKS Pod Identity agent, which issues credentials for ServiceAccounts.
- ports:
    - port: 80
      protocol: TCP
  to:
    - ipBlock: {cidr: 169.254.170.23/32}
    - ipBlock: {cidr: "fd00:ec2::23/128"}
{{- if include "dragnet.isGke" . }}
# The GKE metadata server. On other clouds the second address serves the node's credentials, which pods must not reach.
- ports:
    - port: 988
      protocol: TCP
  to:
    - ipBlock: {cidr: 169.254.169.252/32}
- ports:
    - port: 80
      protocol: TCP
  to:
    - ipBlock: {cidr: 169.254.169.254/32}
{{- end }}
{{- end -}}
