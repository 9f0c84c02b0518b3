# A certificate that can read rules and policy, in the Secret dragnet-credential-rules.
apiVersion: dragnet.dev/v1alpha1
kind: Credential
metadata: {name: rules}
spec: {role: rules}
---
# A sidecar that scans files before they are stored. Add your application's container to this pod.
apiVersion: apps/v1
kind: Deployment
metadata: {name: clamd}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: clamd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: clamd}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: clamd
          image: dragnet:0.8.0
          command: [/dragnet, clamd]
          args:
            - --cluster=main-orchestrator:7601
            - --identity=/identity
            - --ruleset=gate
            - --listen=127.0.0.1:3310 # the protocol has no authentication
            - --unknown-names=undefined # a stream does not count as a renamed file
            - --threads=1
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 3Gi} # each thread's scanner may use 2 GiB
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: identity, mountPath: /identity, readOnly: true} # a subPath would not get new certificates
            - {name: streams, mountPath: /tmp}
      volumes:
        - name: identity
          secret: {secretName: dragnet-credential-rules}
        - name: streams
          emptyDir: {}
