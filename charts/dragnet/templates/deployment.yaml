apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "dragnet.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "dragnet.metadata" (list . dict dict) | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    type: RollingUpdate
    rollingUpdate:
      {{- if .Values.webhook.hostNetwork }}
      # Two pods on one node cannot use the same host ports.
      maxSurge: 0
      maxUnavailable: 1
      {{- else }}
      maxSurge: 1
      maxUnavailable: 0
      {{- end }}
  selector:
    matchLabels:
      {{- include "dragnet.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "dragnet.labels" (list . .Values.podLabels) | nindent 8 }}
      # Cluster Autoscaler does not remove a node with local volumes unless they are marked as safe to evict.
      {{- $dispensable := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp" }}
      {{- /* An injected sidecar may be the first container. */}}
      {{- $container := dict "kubectl.kubernetes.io/default-container" "operator" }}
      annotations:
        {{- toYaml (merge (dict) .Values.podAnnotations .Values.commonAnnotations $dispensable $container) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "dragnet.serviceAccountName" . }}
      automountServiceAccountToken: true
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "dragnet.podSecurityContext" . | nindent 8 }}
      {{- if .Values.webhook.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "dragnet.image" . | quote }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          command: [/operator]
          {{- with .Values.extraArgs }}
          args:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IPS
              valueFrom: {fieldRef: {fieldPath: status.podIPs}}
            - name: DRAGNET_MEMORY_MIB
              valueFrom: {resourceFieldRef: {containerName: operator, resource: limits.memory, divisor: 1Mi}}
            - name: DRAGNET_LEASE
              value: {{ include "dragnet.fullname" . }}
            - name: DRAGNET_IMAGE
              value: {{ include "dragnet.operandImage" . | quote }}
            {{- with .Values.image.pullPolicy }}
            - name: DRAGNET_IMAGE_PULL_POLICY
              value: {{ . }}
            {{- end }}
            {{- with .Values.imagePullSecrets }}
            - name: DRAGNET_IMAGE_PULL_SECRETS
              value: {{ range $i, $secret := . }}{{ if $i }},{{ end }}{{ $secret.name }}{{ end }}
            {{- end }}
            {{- with .Values.image.architectures }}
            - name: DRAGNET_ARCHITECTURES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if include "dragnet.isOpenshift" . }}
            - name: DRAGNET_ASSIGNED_USERS
              value: "true"
            {{- end }}
            {{- with .Values.operandLabels }}
            - name: DRAGNET_COMMON_LABELS
              value: {{ toJson . | quote }}
            {{- end }}
            {{- with .Values.operandAnnotations }}
            - name: DRAGNET_COMMON_ANNOTATIONS
              value: {{ toJson . | quote }}
            {{- end }}
            {{- if ne (int .Values.httpPort) 8080 }}
            - name: DRAGNET_HTTP_LISTEN
              value: "[::]:{{ .Values.httpPort }}"
            {{- end }}
            {{- with .Values.watchNamespaces }}
            - name: DRAGNET_WATCH_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            - name: DRAGNET_LEASE_SECONDS
              value: {{ .Values.leaseSeconds | quote }}
            - name: DRAGNET_DEFAULT_ACCESS
              value: {{ .Values.access }}
            {{- with .Values.networkPolicy }}
            {{- if .enabled }}
            {{- $peers := dict "operator" (fromYamlArray (include "dragnet.operatorPeer" $)) "clients" .clientsFrom "metrics" .metricsFrom }}
            {{- /* An older operator rejects the key, so it is omitted if false. */}}
            {{- if .istioAmbient }}{{ $_ := set $peers "ambient" true }}{{ end }}
            - name: DRAGNET_NETWORK_PEERS
              value: {{ $peers | toJson | quote }}
            {{- end }}
            {{- end }}
            {{- if .Values.metrics.tokenSecret }}
            - name: DRAGNET_METRICS_TOKEN_FILE
              value: /etc/dragnet/metrics/token
            {{- end }}
            {{- if .Values.metrics.tls }}
            - name: DRAGNET_METRICS_TLS
              value: /tmp/metrics
            {{- end }}
            - name: DRAGNET_AUTHORITY_SECRET
              value: {{ include "dragnet.authoritySecret" . }}
            {{- if .Values.authority.issuerRef }}
            - name: DRAGNET_ISSUED_AUTHORITY_SECRET
              value: {{ include "dragnet.authoritySecret" . }}-issued
            {{- end }}
            - name: DRAGNET_UPGRADES_AT_A_TIME
              value: {{ .Values.upgradesAtATime | quote }}
            - name: DRAGNET_LOG
              value: {{ .Values.logging.filter | quote }}
            - name: DRAGNET_LOG_FORMAT
              value: {{ .Values.logging.format }}
            {{- with .Values.tracing.endpoint }}
            - name: OTEL_EXPORTER_OTLP_ENDPOINT
              value: {{ . | quote }}
            {{- end }}
            {{- with .Values.tracing.protocol }}
            - name: OTEL_EXPORTER_OTLP_PROTOCOL
              value: {{ . | quote }}
            {{- end }}
            {{- if .Values.webhook.enabled }}
            - name: DRAGNET_WEBHOOK
              value: {{ ternary "own" "mounted" (eq .Values.webhook.certificate "own") | quote }}
            {{- if ne (int .Values.webhook.port) 9443 }}
            - name: DRAGNET_WEBHOOK_LISTEN
              value: "[::]:{{ .Values.webhook.port }}"
            {{- end }}
            - name: DRAGNET_WEBHOOK_CONFIGURATION
              value: {{ include "dragnet.fullname" . }}
            - name: DRAGNET_WEBHOOK_SERVICE
              value: {{ include "dragnet.fullname" . }}
            {{- if include "dragnet.usesOwnCertificate" . }}
            - name: DRAGNET_WEBHOOK_SECRET
              value: {{ include "dragnet.webhookSecret" . }}
            {{- else }}
            - name: DRAGNET_WEBHOOK_CERTIFICATES
              value: /etc/dragnet/webhook
            {{- end }}
            {{- else }}
            - name: DRAGNET_WEBHOOK
              value: "off"
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          # Lets `kubectl describe pod` show why the container exited.
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - name: http
              containerPort: {{ .Values.httpPort }}
            {{- if .Values.webhook.enabled }}
            - name: webhook
              containerPort: {{ .Values.webhook.port }}
            {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            {{- if .Values.metrics.tokenSecret }}
            - name: metrics
              mountPath: /etc/dragnet/metrics
              readOnly: true
            {{- end }}
            {{- if include "dragnet.mountsCertificate" . }}
            - name: webhook-certificate
              mountPath: /etc/dragnet/webhook
              readOnly: true
            {{- end }}
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: 64Mi
        {{- with .Values.metrics.tokenSecret }}
        - name: metrics
          secret:
            secretName: {{ . }}
            items: [{key: token, path: token}]
        {{- end }}
        {{- if include "dragnet.mountsCertificate" . }}
        - name: webhook-certificate
          secret:
            secretName: {{ include "dragnet.webhookSecret" . }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with include "dragnet.affinity" . | fromYaml }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "dragnet.selectorLabels" . | nindent 14 }}
        {{- end }}
