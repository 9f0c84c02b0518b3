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
  name: hunter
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
          value: hunter
        - name: DRAGNET_IMAGE
          value: dragnet:0.8.0
        - name: DRAGNET_LEASE_SECONDS
          value: '30'
        - name: DRAGNET_DEFAULT_ACCESS
          value: strict
        - name: DRAGNET_AUTHORITY_SECRET
          value: hunter-authority
        - name: DRAGNET_UPGRADES_AT_A_TIME
          value: '1'
        - name: DRAGNET_LOG
          value: info
        - name: DRAGNET_LOG_FORMAT
          value: json
        - name: DRAGNET_WEBHOOK
          value: off
        image: dragnet:0.8.0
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
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: given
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
  name: hunter-test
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
    - http://hunter.dragnet-system.svc:8080/readyz
    image: dragnet:0.8.0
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
  name: hunter
  namespace: dragnet-system
spec:
  ports:
  - appProtocol: tcp
    name: http
    port: 8080
    targetPort: http
  selector:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: dragnet
    app.kubernetes.io/name: dragnet
