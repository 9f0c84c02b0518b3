apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  annotations:
    admissions.enforcer/disabled: 'true'
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
webhooks:
- admissionReviewVersions:
  - v1
  clientConfig:
    service:
      name: dragnet-operator
      namespace: dragnet-system
      path: /validate-yararuleset
      port: 443
  failurePolicy: Ignore
  matchPolicy: Equivalent
  name: yararulesets.dragnet.dev
  rules:
  - apiGroups:
    - dragnet.dev
    apiVersions:
    - v1alpha1
    operations:
    - CREATE
    - UPDATE
    resources:
    - yararulesets
    - corpora
    - alertdestinations
    - suppressionlists
    scope: Namespaced
  sideEffects: None
  timeoutSeconds: 10
---
apiVersion: apps/v1
kind: Deployment
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
  namespace: dragnet-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  template:
    metadata:
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
        kubectl.kubernetes.io/default-container: operator
        note: seen
        owner: security@example.com
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: dragnet
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: dragnet
        app.kubernetes.io/part-of: dragnet
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: dragnet-0.8.0
        pod: yes
        team: security
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: a
                operator: Exists
      automountServiceAccountToken: true
      containers:
      - args:
        - --verbose
        command:
        - /operator
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_IPS
          valueFrom:
            fieldRef:
              fieldPath: status.podIPs
        - name: DRAGNET_MEMORY_MIB
          valueFrom:
            resourceFieldRef:
              containerName: operator
              divisor: 1Mi
              resource: limits.memory
        - name: DRAGNET_LEASE
          value: dragnet-operator
        - name: DRAGNET_IMAGE
          value: registry.example.com/team/dragnet:1.2.2
        - name: DRAGNET_IMAGE_PULL_POLICY
          value: Always
        - name: DRAGNET_IMAGE_PULL_SECRETS
          value: pull-a,pull-b
        - name: DRAGNET_LEASE_SECONDS
          value: '30'
        - name: DRAGNET_DEFAULT_ACCESS
          value: strict
        - name: DRAGNET_NETWORK_PEERS
          value: '{"clients":[{"podSelector":{}}],"metrics":[{"namespaceSelector":{}}],"operator":[{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"dragnet-system"}},"podSelector":{"matchLabels":{"app.kubernetes.io/component":"operator","app.kubernetes.io/instance":"dragnet","app.kubernetes.io/name":"dragnet"}}}]}'
        - name: DRAGNET_AUTHORITY_SECRET
          value: dragnet-operator-authority
        - name: DRAGNET_UPGRADES_AT_A_TIME
          value: '1'
        - name: DRAGNET_LOG
          value: info
        - name: DRAGNET_LOG_FORMAT
          value: json
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: http://collector.monitoring:4317
        - name: DRAGNET_WEBHOOK
          value: own
        - name: DRAGNET_WEBHOOK_CONFIGURATION
          value: dragnet-operator
        - name: DRAGNET_WEBHOOK_SERVICE
          value: dragnet-operator
        - name: DRAGNET_WEBHOOK_SECRET
          value: dragnet-operator-webhook
        - name: RUST_BACKTRACE
          value: '1'
        image: registry.example.com/team/dragnet:1.2.3
        imagePullPolicy: Always
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: operator
        ports:
        - containerPort: 8080
          name: http
        - containerPort: 9443
          name: webhook
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 50m
            memory: 96Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /tmp
          name: tmp
      imagePullSecrets:
      - name: pull-a
      - name: pull-b
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-cluster-critical
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: the-operator
      terminationGracePeriodSeconds: 30
      tolerations:
      - key: dedicated
        operator: Exists
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            a: b
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - emptyDir:
          sizeLimit: 64Mi
        name: tmp
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    release: prometheus
    team: security
  name: dragnet-operator
  namespace: dragnet-system
spec:
  podMetricsEndpoints:
  - honorLabels: true
    interval: 15s
    path: /metrics
    port: http
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    release: prometheus
    team: security
  name: dragnet-operator-operands
  namespace: dragnet-system
spec:
  namespaceSelector:
    any: true
  podMetricsEndpoints:
  - interval: 15s
    path: /metrics
    port: http
  podTargetLabels:
  - app.kubernetes.io/component
  - app.kubernetes.io/instance
  selector:
    matchLabels:
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-dataset-build
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  podSelector:
    matchLabels:
      app.kubernetes.io/component: dataset-build
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-default-deny
  namespace: hunting
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-kv-server
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
    - podSelector: {}
    ports:
    - port: 6379
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: dragnet-system
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/instance: dragnet
          app.kubernetes.io/name: dragnet
    - namespaceSelector: {}
    ports:
    - port: 9121
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: kv-server
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
  namespace: dragnet-system
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 6443
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.0.0.1/32
  - ports:
    - port: 7601
      protocol: TCP
    - port: 9121
      protocol: TCP
    to:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  - ports:
    - port: 4317
      protocol: TCP
  ingress:
  - from:
    - ipBlock:
        cidr: 10.0.0.1/32
    ports:
    - port: 9443
      protocol: TCP
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: test
          app.kubernetes.io/instance: dragnet
    - namespaceSelector: {}
    ports:
    - port: 8080
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-default-deny
  namespace: dragnet-system
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-test
  namespace: dragnet-system
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 8080
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/instance: dragnet
          app.kubernetes.io/name: dragnet
  podSelector:
    matchLabels:
      app.kubernetes.io/component: test
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
  policyTypes:
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-orchestrator
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 3128
      protocol: TCP
  - ports:
    - port: 8088
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: orchestrator
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: dragnet-system
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/instance: dragnet
          app.kubernetes.io/name: dragnet
    - podSelector: {}
    ports:
    - port: 7601
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7690
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: orchestrator
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-router
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: orchestrator
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: site-web
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: dragnet-system
      podSelector:
        matchLabels:
          app.kubernetes.io/component: operator
          app.kubernetes.io/instance: dragnet
          app.kubernetes.io/name: dragnet
    - podSelector: {}
    ports:
    - port: 7601
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7692
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: router
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-scan-worker
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: orchestrator
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  - ports:
    - port: 6379
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: kv-server
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7691
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: scan-worker
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-site-controller
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: orchestrator
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7692
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: site-controller
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-site-web
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 3128
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: router
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - podSelector: {}
    ports:
    - port: 7680
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7693
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: site-web
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-web
  namespace: hunting
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    - port: 5353
      protocol: UDP
    - port: 5353
      protocol: TCP
  - ports:
    - port: 9000
      protocol: TCP
    to:
    - ipBlock:
        cidr: 10.1.0.0/16
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
  - ports:
    - port: 4317
      protocol: TCP
  - ports:
    - port: 3128
      protocol: TCP
  - ports:
    - port: 7601
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: orchestrator
          app.kubernetes.io/managed-by: dragnet-operator
          app.kubernetes.io/part-of: dragnet
  ingress:
  - from:
    - podSelector: {}
    ports:
    - port: 7680
      protocol: TCP
  - from:
    - namespaceSelector: {}
    ports:
    - port: 7693
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: web
      app.kubernetes.io/managed-by: dragnet-operator
      app.kubernetes.io/part-of: dragnet
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
  namespace: dragnet-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: operator
      app.kubernetes.io/instance: dragnet
      app.kubernetes.io/name: dragnet
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
    rbac.authorization.k8s.io/aggregate-to-edit: 'true'
    rbac.authorization.k8s.io/aggregate-to-view: 'true'
    team: security
  name: dragnet-operator-view
rules:
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators
  - scanworkers
  - batchdatasets
  - sites
  - corpora
  - yararulesets
  - alertdestinations
  - credentials
  - suppressionlists
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
    rbac.authorization.k8s.io/aggregate-to-edit: 'true'
    team: security
  name: dragnet-operator-edit
rules:
- apiGroups:
  - dragnet.dev
  resources:
  - corpora
  - yararulesets
  - credentials
  - suppressionlists
  verbs:
  - create
  - update
  - patch
  - delete
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
    team: security
  name: dragnet-operator-admin
rules:
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators
  - scanworkers
  - batchdatasets
  - sites
  - alertdestinations
  verbs:
  - create
  - update
  - patch
  - delete
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators/scale
  - scanworkers/scale
  - batchdatasets/scale
  verbs:
  - get
  - update
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
rules:
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators
  - scanworkers
  - batchdatasets
  - sites
  - corpora
  - yararulesets
  - alertdestinations
  - credentials
  - suppressionlists
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators/status
  - scanworkers/status
  - batchdatasets/status
  - sites/status
  - corpora/status
  - yararulesets/status
  - alertdestinations/status
  - credentials/status
  - suppressionlists/status
  verbs:
  - get
  - patch
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators/finalizers
  - scanworkers/finalizers
  - batchdatasets/finalizers
  - sites/finalizers
  - corpora/finalizers
  - yararulesets/finalizers
  - alertdestinations/finalizers
  - credentials/finalizers
  - suppressionlists/finalizers
  verbs:
  - update
- apiGroups:
  - apps
  resources:
  - statefulsets
  - deployments
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - services
  - serviceaccounts
  - configmaps
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - ingresses
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - patch
  - delete
- apiGroups:
  - ''
  resourceNames:
  - dragnet-identities
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resourceNames:
  - dragnet-keyring
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
- apiGroups:
  - ''
  resourceNames:
  - dragnet-credential-ingest
  - dragnet-credential-verdict
  - dragnet-credential-rules
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resourceNames:
  - dragnet-alerts
  - dragnet-feeds
  resources:
  - secrets
  verbs:
  - get
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - admissionregistration.k8s.io
  resourceNames:
  - dragnet-operator
  resources:
  - validatingwebhookconfigurations
  verbs:
  - get
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-analyst
rules:
- apiGroups:
  - dragnet.dev
  resources:
  - orchestrators
  - scanworkers
  - batchdatasets
  - sites
  - corpora
  - yararulesets
  - alertdestinations
  - credentials
  - suppressionlists
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - dragnet.dev
  resources:
  - yararulesets
  verbs:
  - create
  - update
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - services
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
- apiGroups:
  - ''
  resources:
  - pods/portforward
  verbs:
  - get
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-login
rules:
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests
  verbs:
  - create
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-people
rules:
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - certificates.k8s.io
  resources:
  - certificatesigningrequests/approval
  - certificatesigningrequests/status
  verbs:
  - patch
- apiGroups:
  - certificates.k8s.io
  resourceNames:
  - dragnet.dev/people
  resources:
  - signers
  verbs:
  - approve
  - sign
- apiGroups:
  - authorization.k8s.io
  resources:
  - subjectaccessreviews
  verbs:
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-site-connect
rules:
- apiGroups:
  - ''
  resources:
  - services
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
- apiGroups:
  - ''
  resources:
  - pods/portforward
  verbs:
  - get
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: dragnet-operator
subjects:
- kind: ServiceAccount
  name: the-operator
  namespace: dragnet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-people
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: dragnet-operator-people
subjects:
- kind: ServiceAccount
  name: the-operator
  namespace: dragnet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-own
  namespace: dragnet-system
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
  - list
  - watch
- apiGroups:
  - coordination.k8s.io
  resourceNames:
  - dragnet-operator
  resources:
  - leases
  verbs:
  - get
  - update
  - patch
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - create
- apiGroups:
  - ''
  resourceNames:
  - dragnet-operator-authority
  - dragnet-operator-webhook
  resources:
  - secrets
  verbs:
  - get
  - update
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator-own
  namespace: dragnet-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dragnet-operator-own
subjects:
- kind: ServiceAccount
  name: the-operator
  namespace: dragnet-system
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    owner: security@example.com
    role: arn:aws:iam::1:role/x
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: the-operator
  namespace: dragnet-system
---
apiVersion: v1
data:
  a: b
kind: ConfigMap
metadata:
  name: dragnet-more
---
apiVersion: v1
kind: Pod
metadata:
  annotations:
    config.alpha.linkerd.io/proxy-enable-native-sidecar: 'true'
    config.beta.linkerd.io/proxy-enable-native-sidecar: 'true'
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    kubectl.kubernetes.io/default-container: probe
    sidecar.istio.io/nativeSidecar: 'true'
  labels:
    app.kubernetes.io/component: test
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    team: security
  name: dragnet-operator-test
  namespace: dragnet-system
spec:
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - matchExpressions:
          - key: a
            operator: Exists
  automountServiceAccountToken: false
  containers:
  - command:
    - /operator
    - probe
    - --wait
    - '60'
    - http://dragnet-operator.dragnet-system.svc:8080/readyz
    image: registry.example.com/team/dragnet:1.2.3
    imagePullPolicy: Always
    name: probe
    resources:
      limits:
        memory: 1Gi
      requests:
        cpu: 50m
        memory: 96Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
  imagePullSecrets:
  - name: pull-a
  - name: pull-b
  nodeSelector:
    kubernetes.io/os: linux
  restartPolicy: Never
  securityContext:
    fsGroup: 65532
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  tolerations:
  - key: dedicated
    operator: Exists
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    owner: security@example.com
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    team: security
  name: dragnet-operator
  namespace: dragnet-system
spec:
  ports:
  - appProtocol: tcp
    name: webhook
    port: 443
    targetPort: webhook
  - appProtocol: tcp
    name: http
    port: 8080
    targetPort: http
  selector:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/name: dragnet
