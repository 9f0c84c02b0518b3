apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  annotations:
    admissions.enforcer/disabled: 'true'
    cert-manager.io/inject-ca-from: dragnet-system/dragnet-operator-webhook
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
  failurePolicy: Fail
  matchPolicy: Equivalent
  name: yararulesets.dragnet.dev
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: In
      values:
      - red
      - blue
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: dragnet-system
spec:
  replicas: 1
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
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: dragnet
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: dragnet
        app.kubernetes.io/part-of: dragnet
        app.kubernetes.io/version: 0.8.0
        helm.sh/chart: dragnet-0.8.0
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - preference:
              matchExpressions:
              - key: kubernetes.io/arch
                operator: In
                values:
                - amd64
            weight: 100
      automountServiceAccountToken: true
      containers:
      - command:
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
          value: dragnet@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
        - name: DRAGNET_WATCH_NAMESPACES
          value: red,blue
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
        - name: DRAGNET_WEBHOOK
          value: mounted
        - name: DRAGNET_WEBHOOK_CONFIGURATION
          value: dragnet-operator
        - name: DRAGNET_WEBHOOK_SERVICE
          value: dragnet-operator
        - name: DRAGNET_WEBHOOK_CERTIFICATES
          value: /etc/dragnet/webhook
        image: dragnet@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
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
        - mountPath: /etc/dragnet/webhook
          name: webhook-certificate
          readOnly: true
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: dragnet-operator
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: operator
            app.kubernetes.io/instance: dragnet
            app.kubernetes.io/name: dragnet
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - emptyDir:
          sizeLimit: 64Mi
        name: tmp
      - name: webhook-certificate
        secret:
          secretName: dragnet-operator-webhook
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator-webhook
  namespace: dragnet-system
spec:
  dnsNames:
  - dragnet-operator.dragnet-system.svc
  - dragnet-operator.dragnet-system.svc.cluster.local
  duration: 2160h
  issuerRef:
    group: cert-manager.io
    kind: Issuer
    name: dragnet-operator-webhook-issuer
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
    size: 256
  renewBefore: 720h
  secretName: dragnet-operator-webhook
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator-webhook-issuer
  namespace: dragnet-system
spec:
  selfSigned: {}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-dataset-build
  namespace: blue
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
    - port: 443
      protocol: TCP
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-dataset-build
  namespace: red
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
    - port: 443
      protocol: TCP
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-default-deny
  namespace: blue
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-default-deny
  namespace: red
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-kv-server
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-kv-server
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
    - port: 443
      protocol: TCP
    - port: 6443
      protocol: TCP
    - port: 8443
      protocol: TCP
    - port: 16443
      protocol: TCP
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
  ingress:
  - ports:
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-orchestrator
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-orchestrator
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-router
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-router
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-scan-worker
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-scan-worker
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-site-controller
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-site-controller
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-site-web
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-site-web
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-web
  namespace: blue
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-web
  namespace: red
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
    - port: 443
      protocol: TCP
  - ports:
    - port: 80
      protocol: TCP
    to:
    - ipBlock:
        cidr: 169.254.170.23/32
    - ipBlock:
        cidr: fd00:ec2::23/128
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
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
- apiGroups:
  - ''
  resourceNames:
  - dragnet-viewer
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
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
- apiGroups:
  - ''
  resourceNames:
  - dragnet-analyst
  - dragnet-curator
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
    rbac.authorization.k8s.io/aggregate-to-admin: 'true'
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
- apiGroups:
  - ''
  resourceNames:
  - dragnet-admin
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
- apiGroups:
  - ''
  resourceNames:
  - dragnet-analyst
  resources:
  - secrets
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: blue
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
  - ''
  resourceNames:
  - dragnet-viewer
  - dragnet-analyst
  - dragnet-curator
  - dragnet-admin
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: red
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
  - ''
  resourceNames:
  - dragnet-viewer
  - dragnet-analyst
  - dragnet-curator
  - dragnet-admin
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: blue
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dragnet-operator
subjects:
- kind: ServiceAccount
  name: dragnet-operator
  namespace: dragnet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: red
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dragnet-operator
subjects:
- kind: ServiceAccount
  name: dragnet-operator
  namespace: dragnet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator-own
  namespace: dragnet-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: dragnet-operator-own
subjects:
- kind: ServiceAccount
  name: dragnet-operator
  namespace: dragnet-system
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
  name: dragnet-operator
  namespace: dragnet-system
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
  name: dragnet-operator-test
  namespace: dragnet-system
spec:
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - preference:
          matchExpressions:
          - key: kubernetes.io/arch
            operator: In
            values:
            - amd64
        weight: 100
  automountServiceAccountToken: false
  containers:
  - command:
    - /operator
    - probe
    - --wait
    - '60'
    - http://dragnet-operator.dragnet-system.svc:8080/readyz
    image: dragnet@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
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
  restartPolicy: Never
  securityContext:
    fsGroup: 65532
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: dragnet
    app.kubernetes.io/part-of: dragnet
    app.kubernetes.io/version: 0.8.0
    helm.sh/chart: dragnet-0.8.0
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
