{{- /* Generated from crds/dragnet.dev_orchestrators.yaml by `cargo xtask fix`. Do not edit. */ -}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: orchestrators.dragnet.dev
  {{- include "dragnet-crds.metadata" . | nindent 2 }}
spec:
  group: dragnet.dev
  names:
    categories:
    - dragnet
    kind: Orchestrator
    plural: orchestrators
    shortNames:
    - orch
    singular: orchestrator
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: DESIRED
      type: integer
    - jsonPath: .status.voters
      name: VOTERS
      type: integer
    - jsonPath: .status.leader
      name: LEADER
      type: string
    - jsonPath: .status.backlogSegments
      name: BACKLOG
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: STATUS
      type: string
    - jsonPath: .status.term
      name: TERM
      priority: 1
      type: string
    - jsonPath: .status.backup.lastUrl
      name: BACKUP
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].message
      name: MESSAGE
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: AGE
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Raft cluster of 1, 3 or 5 orchestrators, each with its own volume.
        properties:
          spec:
            description: A Raft cluster of 1, 3 or 5 orchestrators, each with its own volume.
            properties:
              access:
                description: |-
                  Client authentication mode. `strict` requires a client certificate (mTLS). `open` gives every client full access
                  without TLS. `both` accepts certificates, but also gives full access to clients without a certificate. A change
                  is applied as a rolling update. Default: the Helm chart's `access` value (`strict`) for a new cluster, and
                  `open` for a cluster created before this field existed.
                enum:
                - open
                - both
                - strict
                nullable: true
                type: string
              allowedFeeds:
                description: |-
                  URL prefixes of trusted rule feeds, such as `https://github.com/acme`. A YaraRuleset's feed is approved
                  automatically if the feed's URL is at or below one of these prefixes. Other feeds need `dragnet feeds approve`.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-validations:
                - message: allowedFeeds must be URLs such as https://github.com/acme, without credentials or a query
                  rule: self.all(item, item.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$'))
              allowedQueues:
                description: |-
                  URL prefixes of the SQS queues that a Corpus may use for change events. Workers read and delete the messages in
                  these queues. Removing a prefix does not affect the corpora that already use it.
                items:
                  maxLength: 1024
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-validations:
                - message: allowedQueues must be URLs such as https://sqs.REGION.amazonaws.com/ACCOUNT, without credentials or a query
                  rule: self.all(item, item.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$'))
              backup:
                description: 'Scheduled backups to object storage. Default: no backups.'
                nullable: true
                properties:
                  credentials:
                    description: |-
                      Separate credentials for the backup location, so that the backups survive the loss or compromise of the main
                      storage. Default: the credentials of `storage`.
                    nullable: true
                    properties:
                      allowHttp:
                        description: Allows an unencrypted `http://` endpoint.
                        nullable: true
                        type: boolean
                      caSecret:
                        description: |-
                          Secret whose `ca.crt` key holds the endpoint's CA certificates in PEM format. Not needed for a publicly trusted
                          CA.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecret:
                        description: Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: 'Endpoint of an S3-compatible service, such as `https://s3.example.org`. Default: AWS.'
                        maxLength: 1024
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be https://host or https://host:port, without a path
                          rule: self.matches('^https?://[^/?#]+/?$')
                      region:
                        description: AWS region.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: 'endpoint is unencrypted (http://); use https://, or set allowHttp: true'
                      rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                  interval:
                    default: 6h
                    description: Time between backups.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 30s, 5m, 1h30m or 30d
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: backup.interval must be between 10s and 720h
                      rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 10 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 2592000'
                  keep:
                    default: 7
                    description: Number of this cluster's backups to keep. Older ones are deleted after a new one is written.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: backup.keep must be between 1 and 1000
                      rule: self >= 1 && self <= 1000
                  logMib:
                    default: 256
                    description: Log growth since the last backup, in MiB, that triggers an early backup.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: backup.logMib must be between 1 and 65536
                      rule: self >= 1 && self <= 65536
                  url:
                    description: Directory for the backups, in the same form as `storage.url`.
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: backup.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                      rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                required:
                - url
                type: object
              bootstrap:
                description: |-
                  Initial state of the cluster if it has no volumes. It has no effect once the cluster exists, and can be changed
                  or removed at any time. Default: start empty, unless a previous cluster of this Orchestrator has left data.
                nullable: true
                properties:
                  policy:
                    description: |-
                      Action if a previous cluster with this namespace and name has left data at `storage.url` or `backup.url`. `Wait`
                      reports that data and does not start. `RestoreOrEmpty` restores the newest backup once that cluster has stopped,
                      and starts empty if it never took one. `Empty` starts empty without looking. Default: `Wait`.
                    enum:
                    - Wait
                    - RestoreOrEmpty
                    - Empty
                    nullable: true
                    type: string
                  recovery:
                    description: Restores a chosen backup instead of following `policy`, even if its cluster is still running.
                    nullable: true
                    properties:
                      clusterId:
                        description: |-
                          ID of the cluster whose backup to restore, from its `status.clusterId`. Required if the directory has backups of
                          several clusters.
                        maxLength: 63
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: bootstrap.recovery.clusterId must be a cluster ID (a-z, 0-9 and dashes), as shown in status.clusterId and in backup names
                          rule: self.matches('^[a-z0-9-]{1,63}$')
                      url:
                        description: |-
                          URL of a backup, or of a directory whose newest backup is used. The backup is read with `backup.credentials` if
                          that field is set, and otherwise with the credentials of `storage`.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: bootstrap.recovery.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                          rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                    required:
                    - url
                    type: object
                type: object
                x-kubernetes-validations:
                - message: bootstrap.policy Empty contradicts bootstrap.recovery; remove one of them
                  rule: '!has(self.recovery) || !has(self.policy) || self.policy != ''Empty'''
              commonMetadata:
                description: |-
                  Labels and annotations for every object that the operator creates for this resource. Pods get them too, so a
                  change causes a rolling update.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Annotations to add, at most 32.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: a key must be a name of at most 63 characters with an optional prefix, such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'remove the reserved keys: those under dragnet.dev/, app.kubernetes.io/name, component, instance, managed-by and part-of, and those that Kubernetes sets on workloads, such as pod-template-hash'
                      rule: self.all(key, !key.matches('^(app[.]kubernetes[.]io/name|app[.]kubernetes[.]io/component|app[.]kubernetes[.]io/instance|app[.]kubernetes[.]io/managed-by|app[.]kubernetes[.]io/part-of|kubectl[.]kubernetes[.]io/restartedAt|controller-revision-hash|controller-uid|job-name|pod-template-hash)$|^(dragnet[.]dev/|apps[.]kubernetes[.]io/|batch[.]kubernetes[.]io/|deployment[.]kubernetes[.]io/|statefulset[.]kubernetes[.]io/)'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels to add, at most 32.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: a key must be a name of at most 63 characters with an optional prefix, such as team or example.com/team
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'remove the reserved keys: those under dragnet.dev/, app.kubernetes.io/name, component, instance, managed-by and part-of, and those that Kubernetes sets on workloads, such as pod-template-hash'
                      rule: self.all(key, !key.matches('^(app[.]kubernetes[.]io/name|app[.]kubernetes[.]io/component|app[.]kubernetes[.]io/instance|app[.]kubernetes[.]io/managed-by|app[.]kubernetes[.]io/part-of|kubectl[.]kubernetes[.]io/restartedAt|controller-revision-hash|controller-uid|job-name|pod-template-hash)$|^(dragnet[.]dev/|apps[.]kubernetes[.]io/|batch[.]kubernetes[.]io/|deployment[.]kubernetes[.]io/|statefulset[.]kubernetes[.]io/)'))
                    - message: a label's value may have letters and digits, with -, _ and . between them; use an annotation for other text
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$'))
                type: object
              confirmedTenants:
                description: |-
                  Tenants that may run although they were restored from another namespace. Until it is listed here, such a tenant
                  is read-only, and sends and scans nothing. Removing a name does not stop the tenant again. Leave this empty in a
                  restore drill.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 256
                type: array
              externalAutoscaler:
                description: |-
                  Whether another autoscaler, such as KEDA, starts workers when the metric `dragnet_orchestrator_worker_demand` is
                  above 0. Requests then wait for a worker instead of failing. Not needed for a ScanWorker's `autoscaling`.
                nullable: true
                type: boolean
              forgetAfter:
                description: |-
                  Retention period for obsolete data: superseded ruleset versions, the hunts and findings of retired rulesets, and
                  the records and findings of deleted files. Backups younger than this period can be restored in full. Default:
                  keep everything.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: forgetAfter must be between 1h and 87600h, which is ten years
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 3600 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 315360000'
              image:
                description: 'Container image of the members and the web server. Default: the operator''s image.'
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              paused:
                default: false
                description: Suspends reconciliation. Pods keep running, and backups continue.
                type: boolean
              pods:
                default: {}
                description: Additional settings for the pods.
                properties:
                  affinity:
                    description: Affinity, as in a pod spec.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations to add to each pod. They cannot override Dragnet's own.
                    type: object
                  containerSecurityContext:
                    description: |-
                      Security context of each container, as in a pod spec. Each field replaces Dragnet's default for it: no
                      capabilities, no privilege escalation, and a read-only root file system.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  env:
                    description: Environment variables to add to each container, such as `HTTPS_PROXY`. They cannot override Dragnet's own.
                    items:
                      properties:
                        name:
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  imagePullSecrets:
                    description: Secrets for pulling the image.
                    items:
                      description: Reference to an object in the same namespace.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Labels to add to each pod. They cannot override Dragnet's own.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Node selector of the pods.
                    type: object
                  priorityClassName:
                    description: Priority class of the pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  runtimeClassName:
                    description: Runtime class of the pods, for a sandboxed runtime such as gVisor or Kata Containers.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  securityContext:
                    description: |-
                      Security context of the pods, as in a pod spec. Each field replaces Dragnet's default for it: user, group and
                      `fsGroup` 65532, `runAsNonRoot`, and the seccomp profile `RuntimeDefault`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  serviceAccountName:
                    description: |-
                      Existing ServiceAccount for the pods to run as, for example to use a cloud IAM role. Default: the operator
                      creates a ServiceAccount.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Tolerations, as in a pod spec.
                    items:
                      properties:
                        effect:
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          type: string
                        operator:
                          enum:
                          - Exists
                          - Equal
                          type: string
                        tolerationSeconds:
                          format: int64
                          type: integer
                        value:
                          type: string
                      type: object
                    maxItems: 64
                    type: array
                  topologySpreadConstraints:
                    description: |-
                      Topology spread constraints, as in a pod spec. A missing `labelSelector` is filled in. Default: prefer different
                      nodes and zones.
                    items:
                      properties:
                        maxSkew:
                          format: int32
                          minimum: 1.0
                          type: integer
                        topologyKey:
                          type: string
                        whenUnsatisfiable:
                          enum:
                          - DoNotSchedule
                          - ScheduleAnyway
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 16
                    type: array
                  volumeMounts:
                    description: Additional volume mounts for each container, as in a pod spec.
                    items:
                      properties:
                        mountPath:
                          maxLength: 4096
                          minLength: 1
                          type: string
                        name:
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - mountPath
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                  volumes:
                    description: Additional volumes, as in a pod spec. They cannot override Dragnet's own.
                    items:
                      properties:
                        name:
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                type: object
              proxy:
                description: 'HTTP proxy for alerts and feeds, and the default for `web.proxy`. Default: direct connections.'
                nullable: true
                properties:
                  caSecret:
                    description: |-
                      Secret whose `ca.crt` key holds the CA certificates, in PEM format, of a proxy that uses or inspects TLS. They
                      are trusted in addition to the usual CAs, on proxied connections only.
                    nullable: true
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  credentialsSecret:
                    description: 'Secret with the keys `username` and `password`, for Basic authentication. Default: no authentication.'
                    nullable: true
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  noProxy:
                    description: |-
                      Host names, IP addresses and CIDR ranges that are contacted directly. A name includes its subdomains. Services
                      of this Kubernetes cluster are contacted directly if their URL's host includes `.svc`.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: each entry of proxy.noProxy must be one host name, IP address or CIDR range, without a port; to bypass the proxy for all hosts, remove proxy
                      rule: self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') || isIP(host) || isCIDR(host))
                  trustedHosts:
                    description: |-
                      Host names that only the proxy can resolve. A name includes its subdomains. Dragnet does not check the addresses
                      of these hosts, and relies on the proxy's own rules.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: each entry of proxy.trustedHosts must be one host name such as example.com, without a port
                      rule: self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') && !isIP(host))
                  url:
                    description: URL of the proxy, such as `http://proxy.example.com:3128`.
                    maxLength: 300
                    type: string
                    x-kubernetes-validations:
                    - message: proxy.url must be http://host:port or https://host:port, without a path; put credentials in proxy.credentialsSecret
                      rule: self.matches('^https?://[^/?#@ ]+/?$')
                required:
                - url
                type: object
              replicas:
                default: 3
                description: 'Number of members: 1, 3 or 5. Use 1 only for evaluation, because replacing the member causes downtime.'
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'replicas must be 1, 3 or 5: an even number adds no fault tolerance'
                  rule: self in [1, 3, 5]
              resources:
                default: {}
                description: 'Compute resources of each member. Default requests: 512Mi of memory and 100m CPU.'
                properties:
                  limits:
                    additionalProperties:
                      anyOf:
                      - {}
                      - {}
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                      - message: must be a quantity, such as 500m or 2 for cpu and 512Mi or 4Gi for memory
                        rule: '!(self in [''%s''.format([self])]) || isQuantity(self)'
                    maxProperties: 16
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - {}
                      - {}
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                      - message: must be a quantity, such as 500m or 2 for cpu and 512Mi or 4Gi for memory
                        rule: '!(self in [''%s''.format([self])]) || isQuantity(self)'
                    maxProperties: 16
                    type: object
                type: object
              sessionTtl:
                description: 'Time without a heartbeat after which a worker''s session expires and its jobs are reassigned. Default: 10s.'
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: sessionTtl must be between 2s and 10m
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 2 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 600'
              snapshots:
                default:
                  interval: 10m
                  logMib: 64
                description: Schedule of the Raft snapshots that members write to their volumes.
                properties:
                  interval:
                    default: 10m
                    description: Maximum time between snapshots while the log grows.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 30s, 5m, 1h30m or 30d
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: snapshots.interval must be between 10s and 168h
                      rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 10 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 604800'
                  logMib:
                    default: 64
                    description: Log growth since the last snapshot, in MiB, that triggers a snapshot.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: snapshots.logMib must be between 1 and 65536
                      rule: self >= 1 && self <= 65536
                type: object
              storage:
                description: Object storage for rulesets, manifests and findings. Its `url` can be corrected until the cluster has used it.
                properties:
                  allowHttp:
                    description: Allows an unencrypted `http://` endpoint.
                    nullable: true
                    type: boolean
                  caSecret:
                    description: |-
                      Secret whose `ca.crt` key holds the endpoint's CA certificates in PEM format. Not needed for a publicly trusted
                      CA.
                    nullable: true
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  credentialsSecret:
                    description: |-
                      Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Default:
                      pods authenticate with their ServiceAccount.
                    nullable: true
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  endpoint:
                    description: 'Endpoint of an S3-compatible service, such as `https://s3.example.org`. Default: AWS.'
                    maxLength: 1024
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: endpoint must be https://host or https://host:port, without a path
                      rule: self.matches('^https?://[^/?#]+/?$')
                  region:
                    description: AWS region.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                  url:
                    description: |-
                      Location: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container@account.blob.core.windows.net/prefix`.
                      For GCS and Azure, pods authenticate with their ServiceAccount (workload identity).
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                      rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: 'endpoint is unencrypted (http://); use https://, or set allowHttp: true'
                  rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                - message: endpoint, region and credentialsSecret are for s3://; for gs:// and az://, pods authenticate as the ServiceAccount in spec.pods.serviceAccountName
                  rule: self.url.startsWith('s3://') || !(has(self.endpoint) || has(self.region) || has(self.credentialsSecret))
              volume:
                default:
                  policy:
                    whenDeleted: Retain
                    whenScaled: Delete
                  size: 10Gi
                description: Persistent volume on which each member stores its identity, log and snapshots.
                properties:
                  policy:
                    default:
                      whenDeleted: Retain
                      whenScaled: Delete
                    description: Retention policy for volumes that are no longer needed.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: Policy for the volumes when this resource is deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: |-
                          Whether to retain or delete the volume of a pod that is removed when `replicas` is reduced. Any remaining pods
                          have their own copies of its data.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    default: 10Gi
                    description: |-
                      Size of the volume. It can be increased if the storage class allows expansion. Volumes never shrink, but an
                      increase that has not taken effect can be reverted.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: size must be a quantity above zero, such as 10Gi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                  storageClassName:
                    description: 'Storage class of the volume. It can be corrected until a volume is bound. Default: the cluster''s default class.'
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                type: object
              web:
                description: 'A server for this cluster''s web UI and HTTP API. `{}` enables it with the defaults. Default: none.'
                nullable: true
                properties:
                  ingress:
                    description: |-
                      An Ingress for the web server. Setting this field also opens the server's port to all sources in the
                      NetworkPolicy. Default: none.
                    nullable: true
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations of the Ingress, for example for cert-manager or the size limit of requests.
                        type: object
                      className:
                        description: 'Name of the IngressClass. Default: the cluster''s default class.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      host:
                        description: Host name, such as `dragnet.example.com`.
                        maxLength: 253
                        type: string
                        x-kubernetes-validations:
                        - message: web.ingress.host must be a lowercase host name, without a scheme, port or wildcard
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      tlsSecret:
                        description: 'Secret with the host''s certificate. Default: none; if the Ingress controller serves HTTPS anyway, set `publicUrl`.'
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    required:
                    - host
                    type: object
                  oidc:
                    description: 'Login through an OpenID Connect provider. Default: only login links and API tokens.'
                    nullable: true
                    properties:
                      caSecret:
                        description: |-
                          Secret whose `ca.crt` key holds the provider's CA certificates in PEM format. Not needed for a publicly trusted
                          CA.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      clientId:
                        description: |-
                          ID of the client that is registered with the provider. The client's redirect URL is the web server's public URL
                          followed by `/api/v1/auth/oidc/callback`.
                        maxLength: 512
                        minLength: 1
                        type: string
                      clientSecret:
                        description: 'Secret whose key `client-secret` holds the client''s secret. Default: the client is public.'
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      grants:
                        description: Mapping from the provider's groups and users to Dragnet roles. A user who matches no grant cannot log in.
                        items:
                          description: The role that the members of a group, or one user, have in a tenant.
                          properties:
                            email:
                              description: E-mail address of one user. It matches only if the provider has verified the address.
                              maxLength: 320
                              minLength: 3
                              nullable: true
                              type: string
                              x-kubernetes-validations:
                              - message: a grant's email must be one address such as ana@example.com, without wildcards
                                rule: self.matches('^[^@*[:space:]]+@[^@*[:space:]]+$')
                            group:
                              description: Name of a group, as it appears in the claim.
                              maxLength: 512
                              minLength: 1
                              nullable: true
                              type: string
                            role:
                              description: Role that is granted.
                              enum:
                              - viewer
                              - analyst
                              - curator
                              - admin
                              type: string
                            subject:
                              description: The `sub` claim of one user. It is case-sensitive.
                              maxLength: 255
                              minLength: 1
                              nullable: true
                              type: string
                            tenant:
                              description: Name of the tenant, which is the namespace of its resources, or `*` for all tenants.
                              maxLength: 63
                              type: string
                              x-kubernetes-validations:
                              - message: a grant's tenant must be the name of a namespace, or * for all tenants
                                rule: self == '*' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          required:
                          - role
                          - tenant
                          type: object
                          x-kubernetes-validations:
                          - message: a grant must have exactly one of group, subject and email
                            rule: '(has(self.group) ? 1 : 0) + (has(self.subject) ? 1 : 0) + (has(self.email) ? 1 : 0) == 1'
                        maxItems: 500
                        minItems: 1
                        type: array
                      groupsClaim:
                        description: 'Claim that lists the user''s groups. Default: `groups`.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      issuer:
                        description: The provider's issuer URL.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: web.oidc.issuer must begin with https://
                          rule: self.startsWith('https://')
                      name:
                        description: The provider's name on the login page.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      scopes:
                        description: 'Scopes to request in addition to `openid`. Default: `profile` and `email`.'
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 16
                        nullable: true
                        type: array
                      trustedAudiences:
                        description: 'Audiences that an ID token may name in addition to `clientId`, such as the project ID in Zitadel. Default: none.'
                        items:
                          maxLength: 512
                          minLength: 1
                          type: string
                        maxItems: 32
                        type: array
                      userClaim:
                        description: 'Claim from which the user''s name is derived. Default: `preferred_username`, or else `email`.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - clientId
                    - grants
                    - issuer
                    type: object
                  pods:
                    default: {}
                    description: Additional settings for the pods.
                    properties:
                      affinity:
                        description: Affinity, as in a pod spec.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      annotations:
                        additionalProperties:
                          type: string
                        description: Annotations to add to each pod. They cannot override Dragnet's own.
                        type: object
                      containerSecurityContext:
                        description: |-
                          Security context of each container, as in a pod spec. Each field replaces Dragnet's default for it: no
                          capabilities, no privilege escalation, and a read-only root file system.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      env:
                        description: Environment variables to add to each container, such as `HTTPS_PROXY`. They cannot override Dragnet's own.
                        items:
                          properties:
                            name:
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                      imagePullSecrets:
                        description: Secrets for pulling the image.
                        items:
                          description: Reference to an object in the same namespace.
                          properties:
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                        maxItems: 16
                        type: array
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add to each pod. They cannot override Dragnet's own.
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Node selector of the pods.
                        type: object
                      priorityClassName:
                        description: Priority class of the pods.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      runtimeClassName:
                        description: Runtime class of the pods, for a sandboxed runtime such as gVisor or Kata Containers.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      securityContext:
                        description: |-
                          Security context of the pods, as in a pod spec. Each field replaces Dragnet's default for it: user, group and
                          `fsGroup` 65532, `runAsNonRoot`, and the seccomp profile `RuntimeDefault`.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      serviceAccountName:
                        description: |-
                          Existing ServiceAccount for the pods to run as, for example to use a cloud IAM role. Default: the operator
                          creates a ServiceAccount.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      tolerations:
                        description: Tolerations, as in a pod spec.
                        items:
                          properties:
                            effect:
                              enum:
                              - NoSchedule
                              - PreferNoSchedule
                              - NoExecute
                              type: string
                            key:
                              type: string
                            operator:
                              enum:
                              - Exists
                              - Equal
                              type: string
                            tolerationSeconds:
                              format: int64
                              type: integer
                            value:
                              type: string
                          type: object
                        maxItems: 64
                        type: array
                      topologySpreadConstraints:
                        description: |-
                          Topology spread constraints, as in a pod spec. A missing `labelSelector` is filled in. Default: prefer different
                          nodes and zones.
                        items:
                          properties:
                            maxSkew:
                              format: int32
                              minimum: 1.0
                              type: integer
                            topologyKey:
                              type: string
                            whenUnsatisfiable:
                              enum:
                              - DoNotSchedule
                              - ScheduleAnyway
                              type: string
                          required:
                          - maxSkew
                          - topologyKey
                          - whenUnsatisfiable
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 16
                        type: array
                      volumeMounts:
                        description: Additional volume mounts for each container, as in a pod spec.
                        items:
                          properties:
                            mountPath:
                              maxLength: 4096
                              minLength: 1
                              type: string
                            name:
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - mountPath
                          - name
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                      volumes:
                        description: Additional volumes, as in a pod spec. They cannot override Dragnet's own.
                        items:
                          properties:
                            name:
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                    type: object
                  proxy:
                    description: |-
                      HTTP proxy for connections to the OpenID Connect provider. Default: the Orchestrator's `proxy`, or none in a
                      Site.
                    nullable: true
                    properties:
                      caSecret:
                        description: |-
                          Secret whose `ca.crt` key holds the CA certificates, in PEM format, of a proxy that uses or inspects TLS. They
                          are trusted in addition to the usual CAs, on proxied connections only.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecret:
                        description: 'Secret with the keys `username` and `password`, for Basic authentication. Default: no authentication.'
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      noProxy:
                        description: |-
                          Host names, IP addresses and CIDR ranges that are contacted directly. A name includes its subdomains. Services
                          of this Kubernetes cluster are contacted directly if their URL's host includes `.svc`.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-validations:
                        - message: each entry of proxy.noProxy must be one host name, IP address or CIDR range, without a port; to bypass the proxy for all hosts, remove proxy
                          rule: self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') || isIP(host) || isCIDR(host))
                      trustedHosts:
                        description: |-
                          Host names that only the proxy can resolve. A name includes its subdomains. Dragnet does not check the addresses
                          of these hosts, and relies on the proxy's own rules.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-validations:
                        - message: each entry of proxy.trustedHosts must be one host name such as example.com, without a port
                          rule: self.all(host, host.matches('^([*]?[.])?[A-Za-z0-9_][-A-Za-z0-9_.]*$') && !isIP(host))
                      url:
                        description: URL of the proxy, such as `http://proxy.example.com:3128`.
                        maxLength: 300
                        type: string
                        x-kubernetes-validations:
                        - message: proxy.url must be http://host:port or https://host:port, without a path; put credentials in proxy.credentialsSecret
                          rule: self.matches('^https?://[^/?#@ ]+/?$')
                    required:
                    - url
                    type: object
                  publicUrl:
                    description: |-
                      URL at which users reach the server, without a path. Default: derived from `ingress` if that field is set, and
                      otherwise `http://localhost:7680`, which works with `kubectl port-forward`.
                    maxLength: 300
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: web.publicUrl must be https://host or https://host:port, without a path
                      rule: self.matches('^https?://[-a-zA-Z0-9.]+(:[0-9]{1,5})?/?$')
                  replicas:
                    default: 1
                    description: Number of pods. Each keeps its own findings index.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: web.replicas must be between 1 and 32
                      rule: self >= 1 && self <= 32
                  resources:
                    default: {}
                    description: 'Compute resources of each pod. Default requests: 256Mi of memory and 50m CPU.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - {}
                          - {}
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be a quantity, such as 500m or 2 for cpu and 512Mi or 4Gi for memory
                            rule: '!(self in [''%s''.format([self])]) || isQuantity(self)'
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - {}
                          - {}
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                          - message: must be a quantity, such as 500m or 2 for cpu and 512Mi or 4Gi for memory
                            rule: '!(self in [''%s''.format([self])]) || isQuantity(self)'
                        maxProperties: 16
                        type: object
                    type: object
                  serviceAnnotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the web server's Service, for example for a cloud load balancer.
                    type: object
                  trustedProxies:
                    description: |-
                      IP addresses or CIDR ranges of the ingress controllers and load balancers in front of the server. The client's
                      address is taken from `X-Forwarded-For` only in requests from these addresses. Default: none.
                    items:
                      maxLength: 49
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - message: each entry of web.trustedProxies must be an IP address or a CIDR range such as 10.0.0.0/24
                      rule: self.all(proxy, isIP(proxy) || isCIDR(proxy))
                  uploadQuota:
                    description: 'Limits on the total size of each tenant''s stored uploads. Default: no limit.'
                    nullable: true
                    properties:
                      perTenant:
                        description: 'Quota of each tenant that is not listed in `tenants`, such as `10Gi`. `"0"` forbids uploads. Default: no limit.'
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: an upload quota must be a quantity such as 10Gi, or zero to forbid uploads
                          rule: isQuantity(self) && quantity(self).compareTo(quantity('0')) >= 0
                      tenants:
                        additionalProperties:
                          maxLength: 32
                          type: string
                          x-kubernetes-validations:
                          - message: an upload quota must be a quantity such as 10Gi, or zero to forbid uploads
                            rule: isQuantity(self) && quantity(self).compareTo(quantity('0')) >= 0
                        description: Quotas of individual tenants, by tenant name.
                        maxProperties: 500
                        type: object
                        x-kubernetes-validations:
                        - message: each key of web.uploadQuota.tenants must be the name of a namespace; use perTenant for all tenants
                          rule: self.all(tenant, tenant.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$'))
                    type: object
                  uploads:
                    description: |-
                      Object storage for uploaded files. A tenant's files are stored under `url`/TENANT and form its corpus `uploads`.
                      Workers must be able to read this location. Default: uploaded files can be scanned but not stored.
                    nullable: true
                    properties:
                      allowHttp:
                        description: Allows an unencrypted `http://` endpoint.
                        nullable: true
                        type: boolean
                      caSecret:
                        description: |-
                          Secret whose `ca.crt` key holds the endpoint's CA certificates in PEM format. Not needed for a publicly trusted
                          CA.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecret:
                        description: |-
                          Secret with the keys `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`. Default:
                          pods authenticate with their ServiceAccount.
                        nullable: true
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: 'Endpoint of an S3-compatible service, such as `https://s3.example.org`. Default: AWS.'
                        maxLength: 1024
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: endpoint must be https://host or https://host:port, without a path
                          rule: self.matches('^https?://[^/?#]+/?$')
                      region:
                        description: AWS region.
                        maxLength: 63
                        minLength: 1
                        nullable: true
                        type: string
                      url:
                        description: |-
                          Location: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container@account.blob.core.windows.net/prefix`.
                          For GCS and Azure, pods authenticate with their ServiceAccount (workload identity).
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                          rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: 'endpoint is unencrypted (http://); use https://, or set allowHttp: true'
                      rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                    - message: endpoint, region and credentialsSecret are for s3://; for gs:// and az://, pods authenticate as the ServiceAccount in spec.pods.serviceAccountName
                      rule: self.url.startsWith('s3://') || !(has(self.endpoint) || has(self.region) || has(self.credentialsSecret))
                type: object
                x-kubernetes-validations:
                - message: web.uploadQuota requires web.uploads
                  rule: '!has(self.uploadQuota) || has(self.uploads)'
              workerStartTimeout:
                description: 'Time for which requests wait for a worker when the pool is scaled to zero. Default: 10m.'
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: workerStartTimeout must be between 1s and 30m
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 1 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 1800'
            required:
            - storage
            type: object
            x-kubernetes-validations:
            - message: bootstrap.policy RestoreOrEmpty needs spec.backup, where it looks for the newest backup
              rule: '!has(self.bootstrap) || !has(self.bootstrap.policy) || self.bootstrap.policy != ''RestoreOrEmpty'' || has(self.backup)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of an Orchestrator.
            properties:
              access:
                description: Client authentication mode.
                nullable: true
                properties:
                  members:
                    description: |-
                      Client authentication mode that members currently start with. A change between `open` and `strict` passes
                      through `both`.
                    enum:
                    - open
                    - both
                    - strict
                    type: string
                  signer:
                    description: |-
                      Signer name that users put in a CertificateSigningRequest to obtain a client certificate. If this field is
                      absent, users instead read a certificate from the Secret `dragnet-viewer`, `dragnet-analyst`, `dragnet-curator`
                      or `dragnet-admin`. RBAC controls who may read each Secret.
                    nullable: true
                    type: string
                  wanted:
                    description: |-
                      Target authentication mode: the last value of `spec.access`, or the default chosen at creation. It stays in
                      effect if `spec.access` is removed.
                    enum:
                    - open
                    - both
                    - strict
                    type: string
                required:
                - members
                - wanted
                type: object
              adopted:
                description: |-
                  Whether the operator found an existing cluster on retained volumes and reused it. If so, `bootstrap` was
                  ignored.
                type: boolean
              architecture:
                description: |-
                  CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
                  created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
                nullable: true
                type: string
              backlog:
                description: Number of waiting segments per priority class.
                items:
                  properties:
                    class:
                      description: |-
                        Priority class: `urgent`, `fresh`, `sweep` or `background`, or `other` for a class that this operator does not
                        know.
                      type: string
                    segments:
                      format: int64
                      type: integer
                  required:
                  - class
                  - segments
                  type: object
                maxItems: 16
                type: array
              backlogSegments:
                description: Approximate number of segments waiting for a worker, in all priority classes.
                format: int64
                nullable: true
                type: integer
              backup:
                description: State of the scheduled backups.
                nullable: true
                properties:
                  asked:
                    description: Last value of the `dragnet.dev/backup` annotation for which a backup was written.
                    nullable: true
                    type: string
                  error:
                    description: Error of the last backup attempt, if that attempt failed.
                    nullable: true
                    type: string
                  kept:
                    default: 0
                    description: Number of stored backups of this cluster.
                    format: int32
                    type: integer
                  lastIndex:
                    description: Last log index in the newest backup.
                    format: int64
                    nullable: true
                    type: integer
                  lastTime:
                    description: |-
                      Latest time at which the newest backup was known to match the cluster's state. The backup itself may be older,
                      because no new backup is written while the state is unchanged.
                    format: date-time
                    type: string
                  lastUrl:
                    description: URL of the newest backup.
                    nullable: true
                    type: string
                type: object
              clusterId:
                description: |-
                  ID of the Raft cluster. The operator records the ID before bootstrapping, so that a retry cannot create a second
                  cluster. The cluster exists once `founded` is true.
                nullable: true
                type: string
              conditions:
                default: []
                description: Current conditions, each with a machine-readable reason and a human-readable message.
                items:
                  properties:
                    lastTransitionTime:
                      format: date-time
                      type: string
                    message:
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      format: int64
                      minimum: 0.0
                      type: integer
                    reason:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    status:
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      maxLength: 316
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              founded:
                default: false
                description: Whether the cluster has been bootstrapped. After that, only an explicit recovery creates another cluster.
                type: boolean
              leader:
                description: Name of the leader's pod.
                nullable: true
                type: string
              members:
                description: Members and joining pods, sorted by name.
                items:
                  properties:
                    lag:
                      description: Approximate number of log entries by which the member lags. Absent if the leader does not know.
                      format: int64
                      nullable: true
                      type: integer
                    name:
                      description: Name of the pod.
                      type: string
                    nodeId:
                      description: Raft node ID. Absent until one is assigned.
                      format: int64
                      nullable: true
                      type: integer
                    ready:
                      default: false
                      description: Whether the member responds and has caught up.
                      type: boolean
                    role:
                      enum:
                      - Leader
                      - Voter
                      - Learner
                      - None
                      type: string
                    version:
                      description: Dragnet version that the member runs.
                      nullable: true
                      type: string
                  required:
                  - name
                  - role
                  type: object
                maxItems: 16
                type: array
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              readyReplicas:
                default: 0
                description: Number of ready pods.
                format: int32
                type: integer
              recoveredFrom:
                description: |-
                  Last completed recovery request. The operator records the request so as not to run the same recovery twice. This
                  field is cleared when the `dragnet.dev/recover-from` annotation is removed.
                nullable: true
                type: string
              recovery:
                description: |-
                  Recovery in progress. Removing the `dragnet.dev/recover-from` annotation cancels the recovery only if nothing
                  has been deleted yet. Changing the annotation selects another backup.
                nullable: true
                properties:
                  backup:
                    description: Backup that was selected.
                    type: string
                  from:
                    description: Value of the `dragnet.dev/recover-from` annotation that started the recovery.
                    type: string
                  lostClusterId:
                    description: ID of the cluster that was lost.
                    type: string
                required:
                - backup
                - from
                - lostClusterId
                type: object
              replicas:
                default: 0
                description: Number of pods.
                format: int32
                type: integer
              restarted:
                description: Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
                nullable: true
                type: string
              restartedAt:
                description: Time of the last `kubectl rollout restart` of the StatefulSet.
                nullable: true
                type: string
              restore:
                description: The backup from which the cluster was restored, or is being restored.
                nullable: true
                properties:
                  backup:
                    description: URL of the backup.
                    type: string
                  newerBackups:
                    default: 0
                    description: Number of newer backups that the restore passed over.
                    format: int32
                    type: integer
                  newestBackup:
                    description: URL of the newest of those.
                    nullable: true
                    type: string
                required:
                - backup
                type: object
              roll:
                description: Rolling update that is in progress or queued.
                nullable: true
                properties:
                  aside:
                    description: |-
                      Whether this rolling update is exempt from `upgradesAtATime`, the limit on concurrent updates. An update is
                      exempt if a change to this resource's spec caused it, or if members were already missing.
                    type: boolean
                  staged:
                    default: false
                    description: |-
                      Whether this rolling update is queued behind the updates of other clusters. Only updates caused by an operator
                      upgrade are queued.
                    type: boolean
                  template:
                    description: Digest of the target pod template.
                    type: string
                  updated:
                    description: Number of pods that have been updated.
                    format: int32
                    type: integer
                required:
                - template
                - updated
                type: object
              schema:
                default: {}
                description: Revisions of the installed CRD, by which the operator detects a CRD older than itself.
                properties:
                  v1:
                    default: true
                    description: Present if the CRD has the fields of revision 1.
                    type: boolean
                  v2:
                    default: true
                    description: Present if the CRD has the fields of revision 2.
                    type: boolean
                  v3:
                    default: true
                    description: Present if the CRD has the fields of revision 3.
                    type: boolean
                type: object
              selector:
                description: Label selector of the pods, for the scale subresource.
                nullable: true
                type: string
              storageUnused:
                description: Whether no member has been able to access `spec.storage` yet. While this is true, `spec.storage.url` can change.
                type: boolean
              term:
                description: Raft term.
                format: int64
                nullable: true
                type: integer
              undeclared:
                description: Objects in the cluster that the operator created and that no resource declares. Absent if there are none.
                nullable: true
                properties:
                  count:
                    description: Number of undeclared objects.
                    format: int64
                    type: integer
                  objects:
                    description: The first 64 of them, sorted by tenant, kind and name.
                    items:
                      properties:
                        kind:
                          description: Kind of the object.
                          enum:
                          - Destination
                          - Feed
                          - Corpus
                          - Ruleset
                          - Overrides
                          - Suppressions
                          type: string
                        name:
                          description: Name of the missing resource.
                          type: string
                        tenant:
                          description: Tenant of the object, which is the namespace of its missing resource.
                          type: string
                      required:
                      - kind
                      - name
                      - tenant
                      type: object
                    maxItems: 64
                    type: array
                  since:
                    description: Time since which the cluster has had undeclared objects.
                    format: date-time
                    type: string
                required:
                - count
                - objects
                - since
                type: object
              volumeCapacity:
                description: Capacity of the largest volume.
                maxLength: 32
                type: string
              volumeClass:
                description: Storage class of the bound volumes.
                nullable: true
                type: string
              voters:
                default: 0
                description: Number of voting members.
                format: int32
                type: integer
              warnings:
                description: Settings and annotations that are ignored, each with its remedy.
                items:
                  type: string
                type: array
              webUrl:
                description: |-
                  Default base URL for the web UI links in alerts. It comes from `web.publicUrl` or `web.ingress` of this resource
                  or its Site.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: Orchestrator
        type: object
        x-kubernetes-validations:
        - message: 'spec.storage.url cannot change once the cluster has used it: the cluster would lose access to its stored data'
          rule: self.spec.storage.url == oldSelf.spec.storage.url || !has(oldSelf.status) || (has(oldSelf.status.storageUnused) && oldSelf.status.storageUnused) || !((has(oldSelf.status.founded) && oldSelf.status.founded) || has(oldSelf.status.recovery))
        - message: spec.volume.storageClassName cannot change after volumes are created, except to status.volumeClass; for another class, create a new resource and migrate to it
          rule: '!has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || (has(self.spec.volume.storageClassName) ? (has(oldSelf.spec.volume.storageClassName) && self.spec.volume.storageClassName == oldSelf.spec.volume.storageClassName) || (has(oldSelf.status.volumeClass) && self.spec.volume.storageClassName == oldSelf.status.volumeClass) : !has(oldSelf.spec.volume.storageClassName))'
        - message: 'metadata.name must have at most 39 characters: pod and volume names are derived from it'
          rule: self.metadata.name.size() <= 39
        - message: 'metadata.name must begin with a letter and have only a-z, 0-9 and dashes: Service names are derived from it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'spec.volume.size: a volume cannot shrink below status.volumeCapacity; for smaller volumes, create a new resource and migrate to it'
          rule: '!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
