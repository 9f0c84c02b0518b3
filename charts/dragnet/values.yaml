# Values of the chart `dragnet`. The table in README.md is generated from the `# --` comments.

# -- Install the CRDs with this chart. Uninstalling keeps them. Do not enable if `dragnet-crds` is a separate release
installCrds: false
# -- Replaces the chart name in object names
nameOverride: ""
# -- Replaces the release and chart name in object names
fullnameOverride: ""
# -- Labels for all objects of the chart
commonLabels: {}
# -- Annotations for all objects of the chart
commonAnnotations: {}
# -- Labels for all objects that the operator creates, including its own Lease and Secrets. A change restarts the pods of all resources
operandLabels: {}
# -- Annotations for all objects that the operator creates. A change restarts the pods of all resources
operandAnnotations: {}

image:
  # -- Registry of the Dragnet image, such as `registry.example.com/team`. No public image exists
  registry: ""
  # -- Image name
  repository: dragnet
  # -- Image tag. Default: the chart's appVersion
  tag: ""
  # -- Image digest (`sha256:…`). Takes precedence over the tag
  digest: ""
  # -- `Always`, `IfNotPresent` or `Never`. Default: chosen by Kubernetes
  pullPolicy: ""
  # -- Architectures of the image, such as `[amd64]`. Pods run only on matching nodes. If empty, the operator prefers `amd64`, and pods of new resources require the operator's architecture
  architectures: []
# -- Full image reference for the pods that the operator creates. Default: the operator's image
operandImage: ""
# -- Image pull Secrets for the operator and the pods it creates, as a list of `{name: …}`
imagePullSecrets: []

# -- Let OpenShift assign user and group IDs. `auto` detects OpenShift. Set `true` or `false` if Helm has no cluster access, as in `helm template`
openshift: auto
# -- Allow egress to the GKE metadata server for Workload Identity. `auto` looks for `-gke.` in the cluster version. Set `true` or `false` if Helm cannot see that, as under Argo CD
gke: auto

# -- Number of operator pods. One is the leader, and the others serve the webhook and stand by
replicas: 2
# -- Existing namespaces to watch. The operator then gets Roles instead of a ClusterRole. Default: all namespaces
watchNamespaces: []
# -- Fail the installation if another operator watches the same namespaces. The Helm user needs `list` on ValidatingWebhookConfigurations
refuseNeighbours: true

# -- Default `spec.access` of new Orchestrators: `open`, `both` or `strict`. Existing ones are not changed
access: strict

authority:
  # -- cert-manager issuer of the mTLS CA, as `{name, kind, group}`. It must be able to issue CA certificates, like the CA, Vault and self-signed issuers. Default: the operator creates its own CA
  issuerRef: {}
  # -- Validity period of the CA
  duration: 8760h

# -- Number of Orchestrators that are updated concurrently after an operator upgrade
upgradesAtATime: 1

# -- Duration of the leader election lease, in seconds
leaseSeconds: 30

logging:
  # -- Log level, or filter directives such as `info,operator=debug`
  filter: info
  # -- Log format: `json` or `text`
  format: json
tracing:
  # -- OTLP endpoint for traces, such as `http://collector.monitoring:4317`. Empty disables tracing
  endpoint: ""
  # -- `grpc` or `http/protobuf` (usually port 4318). Default: `grpc`
  protocol: ""

webhook:
  # -- Validate YaraRulesets, Corpora, AlertDestinations and SuppressionLists on admission, so that `kubectl apply` reports errors. If disabled, errors appear in the resource's status
  enabled: true
  # -- Source of the webhook certificate: `own` (the operator), `certManager` or `existingSecret`
  certificate: own
  certManager:
    # -- Issuer of the certificate, as `{name, kind, group}`. Default: a self-signed issuer
    issuerRef: {}
    # -- Validity period of the certificate
    duration: 2160h
    # -- Time before expiry at which the certificate is renewed
    renewBefore: 720h
  existingSecret:
    # -- Secret of type `kubernetes.io/tls` in the operator's namespace, for `<operator's Service>.<namespace>.svc`. Reloaded when it changes
    name: ""
    # -- CA of that certificate, in PEM: `--set-file webhook.existingSecret.caBundle=ca.crt`
    caBundle: ""
  # -- Behaviour if the webhook is unreachable: `Ignore` admits those four kinds, and `Fail` rejects them
  failurePolicy: Ignore
  # -- Timeout of webhook calls, in seconds
  timeoutSeconds: 10
  # -- Container port of the webhook. Use 10250 on private GKE clusters
  port: 9443
  # -- Run the operator on the host network. Needed if the API server cannot reach pods, as on EKS with a custom CNI. Add the node addresses to `networkPolicy.clientsFrom` and `metricsFrom`
  hostNetwork: false

rbac:
  # -- Create the operator's roles and bindings. If disabled, grant the rules in `templates/rbac.yaml` yourself
  create: true
  # -- Add Dragnet's resources to the built-in roles view, edit and admin, and create the roles `analyst` and `site-connect`
  aggregate: true
  # -- Create the ClusterRole that allows requesting a certificate, as `dragnet login` does, and bind it to `loginSubjects`
  login: true
  # -- RBAC subjects that may request a certificate, as a list of `{kind, name, namespace}`. `auto`: none in a new installation, and those of the existing binding in `helm upgrade`. On GKE, `system:authenticated` includes every Google account
  loginSubjects: auto
  # -- Names of the Secrets that the operator may read in every watched namespace, for AlertDestinations and the feeds of YaraRulesets
  userSecrets: [dragnet-alerts, dragnet-feeds]
  # -- Names of Credentials that need no Role in their namespace. For each, the operator may manage the Secret `dragnet-credential-<name>` in every watched namespace
  credentials: [ingest, verdict, rules]
serviceAccount:
  # -- Create a ServiceAccount
  create: true
  # -- Name of the ServiceAccount. Default: derived from the release name. Without `create`, an existing ServiceAccount that receives the operator's permissions
  name: ""
  # -- Annotations for the ServiceAccount
  annotations: {}

networkPolicy:
  # -- Deny all unneeded traffic of the operator, and limit ingress to pods of new resources to `clientsFrom` and `metricsFrom`
  enabled: true
  apiServer:
    # -- CIDRs of the API server, from `kubectl get endpointslices kubernetes`. Default: any address
    cidrs: []
    # -- Target ports of the API server. The defaults include those of minikube and MicroK8s
    ports: [443, 6443, 8443, 16443]
  # -- Existing namespaces in which all Dragnet pods get ingress and egress policies. Default: `watchNamespaces`
  operandNamespaces: []
  # -- NetworkPolicy peers that may scrape metrics. An empty list allows none. Default: all pods
  metricsFrom:
    - namespaceSelector: {}
  # -- NetworkPolicy peers that may connect to orchestrators, routers, web servers and datasets. Default: pods in the same namespace
  clientsFrom:
    - podSelector: {}
  objectStorage:
    # -- CIDRs of the object storage. Default: any address
    cidrs: []
    # -- Ports of the object storage. The tour's server uses 7070
    ports: [443]
  # -- Additional egress rules for the operator and for pods that serve and scan, for example to a trace collector
  extraEgress: []
  # -- Additional egress rules for orchestrators alone, to reach alert destinations and rule feeds that `objectStorage` does not cover
  orchestratorEgress: []
  # -- Additional egress rules for orchestrators and web servers, to reach the HTTP proxy in `spec.proxy` or `spec.web.proxy`
  proxyEgress: []
  # -- Allow the tunnel (port 15008) and the probes of Istio's ambient mode. A peer that may use the tunnel reaches every port of the pod
  istioAmbient: false

metrics:
  # -- Secret in the operator's namespace whose key `token` is the bearer token for the metrics of all Dragnet pods. Default: no authentication
  tokenSecret: ""
  # -- Serve metrics only over TLS, with certificates from the operator's CA for the name `metrics.dragnet`. Health endpoints are not affected
  tls: false
podMonitor:
  # -- Create PodMonitors for the operator and the pods it creates. Requires the Prometheus operator
  enabled: false
  # -- Labels by which Prometheus selects the PodMonitors
  labels: {}
  # -- Scrape interval
  interval: 30s
prometheusRule:
  # -- Create alert rules. Requires the Prometheus operator
  enabled: false
  # -- Labels by which Prometheus selects the rules
  labels: {}
  # -- Labels for each alert, for routing
  alertLabels: {}
  # -- Names of alerts to omit
  disabled: []
  # -- Base URL of your copy of `docs/runbooks`. Each alert's `runbook_url` is this plus `/<alert>.md`. The `runbook` annotation always has the steps
  runbookUrl: ""
dashboard:
  # -- Create a ConfigMap with a Grafana dashboard
  enabled: false
  # -- Labels by which Grafana's sidecar selects the ConfigMap
  labels:
    grafana_dashboard: "1"
  # -- Annotations for the ConfigMap, such as the Grafana folder
  annotations: {}

podDisruptionBudget:
  # -- Create a PodDisruptionBudget for the operator
  enabled: true
  # -- Maximum number of unavailable operator pods
  maxUnavailable: 1
# -- CPU and memory of an operator pod. Rule compilers use the memory that remains below the limit
resources:
  requests:
    cpu: 50m
    memory: 96Mi
  limits:
    memory: 1Gi
# -- Container port for metrics and health. Change it if it conflicts with a node's port under `webhook.hostNetwork`
httpPort: 8080
# -- Labels for operator pods
podLabels: {}
# -- Annotations for operator pods
podAnnotations: {}
# -- Security context of operator pods. The default meets the Pod Security Standard `restricted`
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
# -- Security context of the operator's container
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
# -- Node selector of operator pods
nodeSelector: {}
# -- Affinity of operator pods
affinity: {}
# -- Tolerations of operator pods
tolerations: []
# -- Topology spread constraints of operator pods. Default: spread across hosts
topologySpreadConstraints: []
# -- Priority class of operator pods
priorityClassName: ""
# -- Time for an operator pod to shut down, in seconds
terminationGracePeriodSeconds: 30
# -- Additional environment variables for the operator
extraEnv: []
# -- Additional arguments for the operator
extraArgs: []
# -- Additional objects to install, as maps. Templates in them are rendered
extraObjects: []
