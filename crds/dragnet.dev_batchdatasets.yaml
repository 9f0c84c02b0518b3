# Generated from crates/crd by `cargo xtask fix`; not to be edited.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: batchdatasets.dragnet.dev
spec:
  group: dragnet.dev
  names:
    categories:
    - dragnet
    kind: BatchDataset
    plural: batchdatasets
    shortNames:
    - bds
    singular: batchdataset
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.servingVersion
      name: VERSION
      type: string
    - jsonPath: .status.targetVersion
      name: TARGET
      type: string
    - jsonPath: .status.servers
      name: SERVERS
      type: string
    - jsonPath: .status.keys
      name: KEYS
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: STATUS
      type: string
    - jsonPath: .status.build.progress
      name: BUILD
      type: string
    - jsonPath: .status.previousVersion
      name: PREVIOUS
      priority: 1
      type: string
    - jsonPath: .status.bytes
      name: BYTES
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
        description: 'A dataset: immutable versions of key-value data in object storage, served over the Redis protocol.'
        properties:
          spec:
            description: 'A dataset: immutable versions of key-value data in object storage, served over the Redis protocol.'
            properties:
              access:
                description: 'Client authentication and TLS. Default: any client that can connect may read.'
                nullable: true
                properties:
                  passwordSecret:
                    description: |-
                      Secret with a `password` key. Clients must send the password with AUTH. Scan workers that use the dataset send
                      it automatically.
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
                  tls:
                    description: Requires TLS on all client connections.
                    nullable: true
                    properties:
                      certificateSecret:
                        description: |-
                          Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it. The certificate must cover the names
                          of both Services. Default: the operator issues a certificate.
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
                    type: object
                  usersSecret:
                    description: |-
                      Secret with the credentials for `AUTH user password`. Each key is a user name, and its value lists that user's
                      passwords, one per line. Unless `passwordSecret` is also set, clients must send a user name. Scan workers use
                      their own user, `dragnet`.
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
                type: object
                x-kubernetes-validations:
                - message: access needs passwordSecret, usersSecret or tls; omit it to allow unauthenticated clients
                  rule: has(self.passwordSecret) || has(self.usersSecret) || has(self.tls)
              build:
                description: Settings of the build Job.
                nullable: true
                properties:
                  deadline:
                    default: 24h
                    description: Maximum duration of a build.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 30s, 5m, 1h30m or 30d
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: build.deadline must be between 10s and 168h
                      rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 10 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 604800'
                  keep:
                    description: |-
                      Number of newest dataset versions to keep in object storage after a build. Default: keep all. An older version
                      is also kept if it is announced, pinned, served, the previous version, or named in this resource. Do not set
                      this field if other resources serve the same versions.
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: build.keep must be between 2 and 1000
                      rule: self >= 2 && self <= 1000
                  parallelism:
                    description: 'Maximum number of build pods that run at once. Default: one per shard.'
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: build.parallelism must be between 1 and 64
                      rule: self >= 1 && self <= 64
                  resources:
                    default: {}
                    description: 'Compute resources of each build pod; there is one pod per shard. Default requests: 512Mi of memory and 100m CPU.'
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
                  retries:
                    default: 3
                    description: Number of times a shard's pod is retried before the build fails.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: build.retries must be between 0 and 20
                      rule: self >= 0 && self <= 20
                  schedule:
                    description: |-
                      Schedule for rebuilds: a cron expression in UTC such as `30 2 * * *`, `@hourly`, `@daily` (`@midnight`),
                      `@weekly`, `@monthly`, `@yearly` (`@annually`), or an interval such as `@every 6h`. A scheduled build is skipped
                      if the source's files have not changed. Default: build only when `source` changes.
                    maxLength: 256
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: build.schedule must be a cron expression with 5 fields such as '30 2 * * *', @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually, or an interval such as '@every 6h'
                      rule: self.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|@every ([0-9]{1,6}[dhms]){1,4}|[-0-9A-Za-z*?/,]+( +[-0-9A-Za-z*?/,]+){4})$')
                  scratch:
                    description: |-
                      Ephemeral volume for each build pod. It must hold one shard and all input rows, or only that shard's
                      rows if the source is partitioned. Default: the node's disk.
                    nullable: true
                    properties:
                      size:
                        description: Size of the volume.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: size must be a quantity above zero, such as 100Gi
                          rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                      storageClassName:
                        description: 'Storage class of the volume. Default: the cluster''s default class.'
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - size
                    type: object
                type: object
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
              image:
                description: 'Container image of the servers and build pods. Default: the operator''s image.'
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              keep:
                default: 2
                description: |-
                  Number of versions that each server keeps on its volume, including the served one. `build.keep` controls
                  retention in object storage.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'keep must be between 2 and 100: the previous version is needed for a rollback'
                  rule: self >= 2 && self <= 100
              maxAge:
                description: |-
                  Age at which the served version becomes stale, which sets the `Fresh` condition to false. By default, it becomes
                  stale once 2 scheduled builds in a row have not replaced it, or never if there is no `build.schedule`.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: maxAge must be at least 10s
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 10'
              paused:
                default: false
                description: Suspends reconciliation. The servers keep running.
                type: boolean
              pods:
                default: {}
                description: Additional settings for the server pods.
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
              prefix:
                description: |-
                  Prefix that clients add to a key in lookups, for versions built elsewhere. It must equal the `--prefix` of their
                  build, and cannot change once a version is served. With `source`, set `source.prefix` instead.
                maxLength: 256
                type: string
              replicas:
                default: 2
                description: Number of pods per shard.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: replicas must be between 0 and 16
                  rule: self >= 0 && self <= 16
              resources:
                default: {}
                description: 'Compute resources of each server. Default requests: 256Mi of memory and 100m CPU.'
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
              rollout:
                default:
                  automaticRollback: true
                  canaryPercent: 25
                  deadline: 30m
                  maxErrorsPerMille: 1
                  maxKeyLossPercent: 50
                  wait: 1m
                description: Rollout strategy for new versions.
                properties:
                  automaticRollback:
                    default: true
                    description: Rolls a failed rollout back automatically. If false, a failed rollout stops and waits for manual action.
                    type: boolean
                  canaryPercent:
                    default: 25
                    description: |-
                      Percentage of servers that switch to a new version first, as canaries, rounded up. With 2 or more `replicas`, it
                      applies per shard, so every shard is tested. With 1, it applies across all shards, so some may not be tested.
                      The value 100 switches all servers at once.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.canaryPercent must be between 1 and 100
                      rule: self >= 1 && self <= 100
                  deadline:
                    default: 30m
                    description: |-
                      Time limit for the servers to download and open the new version. The rollout fails if the limit is exceeded. The
                      limit is suspended while a server does not respond or its pod is terminating.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 30s, 5m, 1h30m or 30d
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: rollout.deadline must be between 5s and 168h
                      rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 5 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 604800'
                  maxErrorsPerMille:
                    default: 1
                    description: Maximum error rate of the canaries, in failed requests per 1,000 requests. A higher rate fails the rollout.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.maxErrorsPerMille must be between 0 and 1000
                      rule: self >= 0 && self <= 1000
                  maxKeyLossPercent:
                    default: 50
                    description: |-
                      Maximum decrease in the number of keys from the previous version to the new one, in percent. A larger decrease
                      fails the rollout.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.maxKeyLossPercent must be between 0 and 100
                      rule: self >= 0 && self <= 100
                  wait:
                    default: 1m
                    description: How long the canary servers serve the new version before the other servers switch.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 30s, 5m, 1h30m or 30d
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: rollout.wait must be at most 168h
                      rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 604800'
                type: object
              shards:
                default: 1
                description: |-
                  Number of shards. Versions built elsewhere must have the same number of shards. `replicas` sets the number of
                  pods that serve each shard.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: shards must be between 1 and 64
                  rule: self >= 1 && self <= 64
              source:
                description: Input files to build versions from. Omit it if versions are built elsewhere.
                nullable: true
                properties:
                  columnFamily:
                    description: 'Column family of a `rocksdb` source. Default: the only one that has records.'
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    type: string
                  columns:
                    description: 'Columns to include in the JSON value when `value` is not set. Default: all except the key.'
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: set
                  format:
                    description: File format of the input.
                    enum:
                    - parquet
                    - csv
                    - jsonl
                    - rocksdb
                    type: string
                  key:
                    description: Name of the key column. Required, except for `rocksdb`, whose keys and values are imported as they are.
                    maxLength: 256
                    minLength: 1
                    type: string
                  onDuplicate:
                    default: error
                    description: |-
                      Action to take when two rows have the same key. With `error`, NSRL, `sha256sum` output and lists of hashes may
                      still repeat a hash, and keep its smallest value.
                    enum:
                    - error
                    - first
                    - last
                    type: string
                  partitioned:
                    description: |-
                      Whether the source is already split by shard, so that each build pod reads only its own part. The source must be
                      a directory with a `_SUCCESS` marker and a `dragnet_shard=I` subdirectory for each shard I. It must have been
                      split with the same `shards` and `prefix` as this dataset.
                    type: boolean
                  prefix:
                    description: Prefix that clients add to a key in lookups.
                    maxLength: 256
                    type: string
                  revision:
                    description: Arbitrary text. Change it to start a new build from the same input.
                    maxLength: 256
                    nullable: true
                    type: string
                  storage:
                    description: |-
                      A file, or a directory whose files are read in order. For `rocksdb`, a database, checkpoint or backup, or a
                      directory that holds several.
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
                  value:
                    description: 'Name of the value column. Default: all other columns, as one JSON object.'
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - format
                - storage
                type: object
                x-kubernetes-validations:
                - message: a source may set either value (one column) or columns (combined into one JSON object), but not both
                  rule: '!has(self.value) || !has(self.columns)'
                - message: a partitioned source has no row order, so onDuplicate must be error; remove duplicates in the job that writes the source
                  rule: '!has(self.partitioned) || !self.partitioned || !has(self.onDuplicate) || self.onDuplicate == ''error'''
                - message: source.key is required unless format is rocksdb; set it to the name of the key column
                  rule: self.format == 'rocksdb' || has(self.key)
                - message: a rocksdb source has no columns; remove key, value and columns
                  rule: self.format != 'rocksdb' || (!has(self.key) && !has(self.value) && !has(self.columns))
                - message: columnFamily requires format rocksdb
                  rule: '!has(self.columnFamily) || self.format == ''rocksdb'''
              storageFrom:
                description: |-
                  Orchestrator in this namespace whose `storage` provides the endpoint, region and credentials of `versions` and
                  `source.storage`. It applies to each of the two that sets only `url`, with the same scheme as the Orchestrator's.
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
              version:
                default: latest
                description: |-
                  Dataset version to serve: `latest` or a version name. A name pins the servers to that version, even if a
                  different version is pinned in object storage.
                maxLength: 128
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: version must be latest, or the name of a version such as 000007-1f0c22ab, as shown in the status and by dragnet dataset list
                  rule: self == 'latest' || self.matches('^[0-9]{6,10}-[0-9a-f]{8}$')
              versions:
                description: |-
                  Object storage location of the dataset's versions. The operator builds versions from the input in `source`.
                  Alternatively, build them yourself with `dragnet dataset build`.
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
                description: Persistent volume on which each server stores its versions.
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
            required:
            - versions
            type: object
            x-kubernetes-validations:
            - message: build requires source
              rule: '!has(self.build) || has(self.source)'
            - message: prefix is for versions built elsewhere; with source, set source.prefix instead
              rule: '!has(self.source) || !has(self.prefix) || self.prefix == '''''
          status:
            default:
              observedGeneration: -1
            properties:
              address:
                description: 'Address for clients: `redis://HOST:PORT`.'
                nullable: true
                type: string
              architecture:
                description: |-
                  CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
                  created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
                nullable: true
                type: string
              badVersions:
                description: |-
                  Versions whose rollout was stopped or rolled back, newest first. The operator never selects them again
                  automatically.
                items:
                  description: A dataset version whose rollout failed. The operator does not select it again automatically.
                  properties:
                    message:
                      default: ''
                      description: Human-readable explanation.
                      type: string
                    reason:
                      description: Machine-readable reason.
                      type: string
                    version:
                      type: string
                  required:
                  - reason
                  - version
                  type: object
                maxItems: 100
                type: array
              build:
                description: Most recent build.
                nullable: true
                properties:
                  builtShards:
                    description: Completed shards, if the pods have injected sidecars. The Job cannot count those.
                    items:
                      format: int32
                      type: integer
                    maxItems: 64
                    type: array
                  bytes:
                    description: Total size of the keys and values in the version, in bytes.
                    format: int64
                    nullable: true
                    type: integer
                  error:
                    description: Reason for the failure.
                    nullable: true
                    type: string
                  id:
                    description: Unique ID of this build, which distinguishes builds with the same input.
                    type: string
                  ifChanged:
                    description: Whether this is a scheduled build that does nothing if the source's files have not changed.
                    type: boolean
                  input:
                    description: 'Digest of the build''s input: the source and the number of shards.'
                    type: string
                  job:
                    description: Name of the Job.
                    type: string
                  location:
                    description: Value of `spec.versions.url` when the build started.
                    type: string
                  phase:
                    description: '`Running`, `Succeeded` or `Failed`.'
                    type: string
                  progress:
                    description: 'Human-readable progress: `3/4`, `finishing`, `done`, `unchanged` or `failed`.'
                    type: string
                  rolledBack:
                    description: |-
                      Name of an earlier version that was built from the same source files and then rolled back. If this field is set,
                      the build was skipped to avoid publishing the same bad data again.
                    nullable: true
                    type: string
                  settings:
                    description: Digest of the settings of the build's latest Job.
                    type: string
                  shardsDone:
                    default: 0
                    description: Number of completed shards.
                    format: int32
                    type: integer
                  startTime:
                    description: Time at which the build started.
                    nullable: true
                    type: string
                  unchanged:
                    description: |-
                      Whether the build was skipped because the source's files had not changed. `version` is then the existing
                      version.
                    type: boolean
                  version:
                    description: Version that the build produced.
                    nullable: true
                    type: string
                required:
                - input
                - job
                - phase
                type: object
              builtTime:
                description: Time at which the served version was built.
                nullable: true
                type: string
              bytes:
                description: Size of the served version, in bytes.
                format: int64
                nullable: true
                type: integer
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
              keys:
                description: Number of keys in the served version.
                format: int64
                nullable: true
                type: integer
              nextBuildTime:
                description: Time at which the next scheduled build is due.
                nullable: true
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              previousVersion:
                description: Previously served version.
                nullable: true
                type: string
              replicas:
                description: State of each server.
                items:
                  properties:
                    error:
                      description: Last error in preparing or serving a version.
                      nullable: true
                      type: string
                    keys:
                      default: 0
                      description: Number of keys in this server's shard of the served version.
                      format: int64
                      type: integer
                    name:
                      description: Name of the pod.
                      type: string
                    prepared:
                      description: Version that the server has downloaded and verified, and can switch to.
                      nullable: true
                      type: string
                    ready:
                      default: false
                      type: boolean
                    shard:
                      format: int32
                      type: integer
                    state:
                      description: Current activity, as the server reports it.
                      type: string
                    version:
                      description: Version that the server serves.
                      nullable: true
                      type: string
                  required:
                  - name
                  - shard
                  type: object
                maxItems: 1024
                type: array
              replicasPerShard:
                default: 0
                description: Number of pods of the first shard.
                format: int32
                type: integer
              restarted:
                description: Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
                nullable: true
                type: string
              rollout:
                description: Rollout that is in progress or stopped.
                nullable: true
                properties:
                  absent:
                    description: |-
                      Servers that do not respond or whose pods are terminating. The rollout waits for these servers.
                      `rollout.deadline` starts again when they return.
                    items:
                      type: string
                    maxItems: 1024
                    type: array
                  before:
                    additionalProperties:
                      description: State of a server before a rollout.
                      properties:
                        errors:
                          default: 0
                          description: Number of failed reads since the server started.
                          format: int64
                          type: integer
                        keys:
                          default: 0
                          format: int64
                          type: integer
                        ready:
                          default: false
                          description: Whether the server was ready before the rollout. If it was not, its failures are not blamed on the new version.
                          type: boolean
                        requests:
                          default: 0
                          description: Number of requests since the server started.
                          format: int64
                          type: integer
                        restarts:
                          default: 0
                          format: int32
                          type: integer
                      type: object
                    description: State of each server before the rollout, by pod name.
                    type: object
                  from:
                    description: Previous version, to which a rollback returns.
                    type: string
                  phase:
                    description: Phase of a rollout.
                    enum:
                    - Preparing
                    - Canary
                    - Waiting
                    - Everywhere
                    - RollingBack
                    - Stopped
                    type: string
                  since:
                    description: Start time of the current phase.
                    type: string
                  unready:
                    additionalProperties:
                      type: string
                    description: |-
                      Servers that have the new version but are not ready. Maps each pod name to the time at which the server became
                      unready. The rollout fails if a server stays unready for too long.
                    type: object
                  version:
                    type: string
                required:
                - from
                - phase
                - since
                - version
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
                description: |-
                  Label selector of the first shard's pods, for autoscalers. It omits the other shards because `spec.replicas`
                  counts the pods of one shard.
                nullable: true
                type: string
              servers:
                description: 'Number of servers that serve the expected version, out of all servers: `4/4`.'
                nullable: true
                type: string
              servingVersion:
                description: Version that all servers should serve. During a rollout, this is the old version.
                nullable: true
                type: string
              specDigest:
                description: Digest of that spec without `replicas`. Scaling does not retry a failed rollout, but other changes may.
                nullable: true
                type: string
              staleTime:
                description: Time at which the served version becomes stale. See `spec.maxAge`.
                nullable: true
                type: string
              targetVersion:
                description: Version that is being rolled out. When no rollout is in progress, this is normally the served version.
                nullable: true
                type: string
              topologyEpoch:
                description: Incremented whenever the assignment of hash slots to servers changes.
                format: int64
                nullable: true
                type: integer
              volumeCapacity:
                description: Capacity of the largest volume.
                maxLength: 32
                type: string
              volumeClass:
                description: Storage class of the bound volumes.
                nullable: true
                type: string
              warnings:
                description: Settings and annotations that are ignored, each with its remedy.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: BatchDataset
        type: object
        x-kubernetes-validations:
        - message: 'spec.versions.url cannot change once a version is built or served: create another BatchDataset for a different location'
          rule: '!has(oldSelf.status) || !(has(oldSelf.status.servingVersion) || (has(oldSelf.status.build) && has(oldSelf.status.build.version))) || self.spec.versions.url == oldSelf.spec.versions.url'
        - message: 'spec.shards cannot change once a version is built or served: it has this number of shards; create another BatchDataset'
          rule: '!has(oldSelf.status) || !(has(oldSelf.status.servingVersion) || (has(oldSelf.status.build) && has(oldSelf.status.build.version))) || !has(self.spec.shards) || self.spec.shards == oldSelf.spec.shards'
        - message: spec.volume.storageClassName cannot change after volumes are created, except to status.volumeClass; for another class, create a new resource and migrate to it
          rule: '!has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || (has(self.spec.volume.storageClassName) ? (has(oldSelf.spec.volume.storageClassName) && self.spec.volume.storageClassName == oldSelf.spec.volume.storageClassName) || (has(oldSelf.status.volumeClass) && self.spec.volume.storageClassName == oldSelf.status.volumeClass) : !has(oldSelf.spec.volume.storageClassName))'
        - message: 'metadata.name must have at most 39 characters: pod and Job names are derived from it'
          rule: self.metadata.name.size() <= 39
        - message: 'metadata.name must begin with a letter and have only a-z, 0-9 and dashes: Service names are derived from it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'spec.volume.size: a volume cannot shrink below status.volumeCapacity; for smaller volumes, create a new resource and migrate to it'
          rule: '!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0'
        - message: 'spec.prefix: the prefix cannot change once a version is served; when you add or remove source, move the same prefix between prefix and source.prefix, and for a different prefix, create another BatchDataset'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.servingVersion) || (has(self.spec.source) && !has(oldSelf.spec.prefix)) || (has(self.spec.source) ? (has(self.spec.source.prefix) ? self.spec.source.prefix : '''') : (has(self.spec.prefix) ? self.spec.prefix : '''')) == (has(oldSelf.spec.source) ? (has(oldSelf.spec.source.prefix) ? oldSelf.spec.source.prefix : '''') : (has(oldSelf.spec.prefix) ? oldSelf.spec.prefix : ''''))'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicasPerShard
      status: {}
