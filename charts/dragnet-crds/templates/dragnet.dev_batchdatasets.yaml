{{- /* Made of crds/dragnet.dev_batchdatasets.yaml by `cargo xtask fix`; not to be edited. */ -}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: batchdatasets.dragnet.dev
  {{- include "dragnet-crds.metadata" . | nindent 2 }}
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
        description: 'A dataset: immutable versions of keys and values in object storage, and servers that answer for them over the Redis protocol.'
        properties:
          spec:
            description: 'A dataset: immutable versions of keys and values in object storage, and servers that speak the Redis protocol.'
            properties:
              access:
                description: 'Who may look keys up: whoever reaches the servers, without it.'
                nullable: true
                properties:
                  passwordSecret:
                    description: Secret whose key `password` clients have to say, with AUTH. Scan workers that use the dataset do.
                    nullable: true
                    properties:
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  tls:
                    description: Have the servers speak TLS, and nothing else.
                    nullable: true
                    properties:
                      certificateSecret:
                        description: |-
                          Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it, for the names of both Services. Without it the operator makes a
                          certificate.
                        nullable: true
                        properties:
                          name:
                            description: Its name.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    type: object
                  usersSecret:
                    description: |-
                      Secret with a key for each user, named after them, whose lines are passwords of theirs: `AUTH user password`. Without `passwordSecret` nobody
                      is let in who names no user. Scan workers have a user of their own, `dragnet`.
                    nullable: true
                    properties:
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                type: object
                x-kubernetes-validations:
                - message: access needs passwordSecret, usersSecret or tls; leave it out to let in whoever reaches the servers
                  rule: has(self.passwordSecret) || has(self.usersSecret) || has(self.tls)
              build:
                description: How to build.
                nullable: true
                properties:
                  deadline:
                    default: 24h
                    description: A build that takes longer is given up.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: build.deadline must be between 10s and 168h
                      rule: duration(self) >= duration('10s') && duration(self) <= duration('168h')
                  keep:
                    description: |-
                      How many versions stay in object storage after a build: the newest, and besides them what is announced or pinned there, what this
                      resource serves or names, and the version before. Without a number all stay. Not for versions that others serve as well.
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: build.keep must be between 2 and 1000
                      rule: self >= 2 && self <= 1000
                  parallelism:
                    description: Pods that may build at a time; all of them without it.
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: build.parallelism must be between 1 and 64
                      rule: self >= 1 && self <= 64
                  resources:
                    default: {}
                    description: |-
                      Of each pod that builds; there is one for each shard. Half a GiB of memory and a tenth of a CPU are asked for where nothing is said of
                      them.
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
                            rule: isQuantity(string(self))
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
                            rule: isQuantity(string(self))
                        maxProperties: 16
                        type: object
                    type: object
                  retries:
                    default: 3
                    description: How often the pod of one shard is started again before the build is given up.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: build.retries must be between 0 and 20
                      rule: self >= 0 && self <= 20
                  scratch:
                    description: |-
                      A volume for each pod that builds, gone with it, where nodes have too little disk: it holds all rows, and what becomes of one shard. The
                      node's own disk without it.
                    nullable: true
                    properties:
                      size:
                        description: Its size.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: size must be a quantity above zero, such as 100Gi
                          rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                      storageClassName:
                        description: Storage class; the cluster's default without it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - size
                    type: object
                type: object
              image:
                description: Image of servers and builds; that of the operator without it.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              keep:
                default: 2
                description: 'How many versions each server keeps on its volume, that which is served among them. What stays in object storage: see `build.keep`.'
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'keep must be between 2 and 100: the version before is needed for going back'
                  rule: self >= 2 && self <= 100
              paused:
                default: false
                description: The operator changes nothing while this is true. Servers go on.
                type: boolean
              pods:
                default: {}
                description: What may be said about the servers' pods beyond what they are.
                properties:
                  affinity:
                    description: As in a pod.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  annotations:
                    additionalProperties:
                      type: string
                    description: Added to each pod; those of Dragnet stay.
                    type: object
                  env:
                    description: 'Variables for each container, as in a pod: `HTTPS_PROXY`, for instance. Those of Dragnet stay.'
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
                    description: Secrets to fetch the image with.
                    items:
                      description: An object of the same namespace, by name.
                      properties:
                        name:
                          description: Its name.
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
                    description: Added to each pod; those of Dragnet stay.
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have.
                    type: object
                  priorityClassName:
                    description: As in a pod.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  runtimeClassName:
                    description: 'As in a pod: the container runtime, for one with a kernel or a filter of its own, such as gVisor or Kata Containers.'
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  serviceAccountName:
                    description: A ServiceAccount that exists, such as one that a cloud gives rights; one that the operator makes without it.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: As in a pod.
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
                    description: As in a pod. Without any, pods prefer different nodes and zones; `labelSelector` is filled in where it is missing.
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
                    description: Where each container has them, as in a pod.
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
                    description: Further volumes, as in a pod. Those of Dragnet stay.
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
              replicas:
                default: 2
                description: Pods for each shard.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: replicas must be between 0 and 16
                  rule: self >= 0 && self <= 16
              resources:
                default: {}
                description: Of each server. A quarter of a GiB of memory and a tenth of a CPU are asked for where nothing is said of them.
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
                        rule: isQuantity(string(self))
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
                        rule: isQuantity(string(self))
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
                description: How a new version comes to be served.
                properties:
                  automaticRollback:
                    default: true
                    description: Whether a rollout that goes wrong is taken back by itself. If not, it stops where it is and waits for a person.
                    type: boolean
                  canaryPercent:
                    default: 25
                    description: |-
                      Share of the servers that serve it first, in percent, rounded up: of each shard if `replicas` is 2 or more, so that every part
                      of the keys is tried; else of all, and the other shards have it untried. 100 for all at once.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.canaryPercent must be between 1 and 100
                      rule: self >= 1 && self <= 100
                  deadline:
                    default: 30m
                    description: How long servers may take to fetch and open it before the rollout is stopped. Servers that are gone are waited for.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: rollout.deadline must be between 5s and 168h
                      rule: duration(self) >= duration('5s') && duration(self) <= duration('168h')
                  maxErrorsPerMille:
                    default: 1
                    description: Failed requests in a thousand that stop the rollout while the first servers serve.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.maxErrorsPerMille must be between 0 and 1000
                      rule: self >= 0 && self <= 1000
                  maxKeyLossPercent:
                    default: 50
                    description: A version that has fewer keys than the one before by more than this, in percent, goes wrong.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: rollout.maxKeyLossPercent must be between 0 and 100
                      rule: self >= 0 && self <= 100
                  wait:
                    default: 1m
                    description: How long they serve it before the others do.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: rollout.wait must be at most 168h
                      rule: duration(self) <= duration('168h')
                type: object
              shards:
                default: 1
                description: Parts that keys are divided into, each served by `replicas` pods. Versions made elsewhere must have as many.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: shards must be between 1 and 64
                  rule: self >= 1 && self <= 64
                - message: 'shards cannot change: every version is divided so; make another BatchDataset'
                  rule: self == oldSelf
              source:
                description: What to build versions from; without it versions are made elsewhere.
                nullable: true
                properties:
                  columns:
                    description: Of all other columns only these, where `value` is not there.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: set
                  format:
                    description: What the files are.
                    enum:
                    - parquet
                    - csv
                    - jsonl
                    type: string
                  key:
                    description: The column of keys.
                    maxLength: 256
                    minLength: 1
                    type: string
                  onDuplicate:
                    default: error
                    description: What happens if two rows have one key.
                    enum:
                    - error
                    - first
                    - last
                    type: string
                  prefix:
                    description: What clients put before a key when they ask.
                    maxLength: 256
                    type: string
                  revision:
                    description: Changed by a person, it starts a new build from the same place. Any text.
                    maxLength: 256
                    nullable: true
                    type: string
                  storage:
                    description: A file, or a folder whose files are read one after another.
                    properties:
                      allowHttp:
                        description: Whether the endpoint may be without encryption.
                        nullable: true
                        type: boolean
                      caSecret:
                        description: A Secret whose key `ca.crt` has the certificates, in PEM, of who signed that of the endpoint. Not needed where systems know them.
                        nullable: true
                        properties:
                          name:
                            description: Its name.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsSecret:
                        description: |-
                          A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if there is one.
                          Without it pods use what their service account gives them.
                        nullable: true
                        properties:
                          name:
                            description: Its name.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: 'Where the S3 API answers, if that is not AWS: `https://s3.example.org`.'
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
                        description: 'Where it is: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container@account.blob.core.windows.net/prefix`. The latter two let pods in as their ServiceAccount.'
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                          rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                    required:
                    - url
                    type: object
                    x-kubernetes-validations:
                    - message: 'endpoint is without encryption (http://); write https://, or allowHttp: true if that is what you want'
                      rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                    - message: endpoint, region and credentialsSecret are for s3://; gs:// and az:// let pods in as the ServiceAccount that spec.pods.serviceAccountName names
                      rule: self.url.startsWith('s3://') || !(has(self.endpoint) || has(self.region) || has(self.credentialsSecret))
                  value:
                    description: The column of values. Without it all other columns are the value, as one JSON object.
                    maxLength: 256
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - format
                - key
                - storage
                type: object
                x-kubernetes-validations:
                - message: a source has either value, one column, or columns, which become one JSON object
                  rule: '!has(self.value) || !has(self.columns)'
              version:
                default: latest
                description: 'Which version to serve: `latest`, or the name of one, which stays until this is changed.'
                maxLength: 128
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: version must be latest, or the name of a version such as 000007-1f0c22ab, as status and dragnet dataset list show it
                  rule: self == 'latest' || self.matches('^[0-9]{6,10}-[0-9a-f]{8}$')
              versions:
                description: 'Where versions lie: built here from `source`, or elsewhere by `dragnet dataset build`.'
                properties:
                  allowHttp:
                    description: Whether the endpoint may be without encryption.
                    nullable: true
                    type: boolean
                  caSecret:
                    description: A Secret whose key `ca.crt` has the certificates, in PEM, of who signed that of the endpoint. Not needed where systems know them.
                    nullable: true
                    properties:
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  credentialsSecret:
                    description: |-
                      A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if there is one.
                      Without it pods use what their service account gives them.
                    nullable: true
                    properties:
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  endpoint:
                    description: 'Where the S3 API answers, if that is not AWS: `https://s3.example.org`.'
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
                    description: 'Where it is: `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container@account.blob.core.windows.net/prefix`. The latter two let pods in as their ServiceAccount.'
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                      rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: 'endpoint is without encryption (http://); write https://, or allowHttp: true if that is what you want'
                  rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                - message: endpoint, region and credentialsSecret are for s3://; gs:// and az:// let pods in as the ServiceAccount that spec.pods.serviceAccountName names
                  rule: self.url.startsWith('s3://') || !(has(self.endpoint) || has(self.region) || has(self.credentialsSecret))
                - message: 'versions.url cannot change: make another BatchDataset for another place'
                  rule: self.url == oldSelf.url
              volume:
                default:
                  policy:
                    whenDeleted: Retain
                    whenScaled: Delete
                  size: 10Gi
                description: The volume of each server, for the versions it keeps.
                properties:
                  policy:
                    default:
                      whenDeleted: Retain
                      whenScaled: Delete
                    description: What becomes of volumes that no pod needs any more.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: After the resource was deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: After `replicas` was made smaller. What a removed member held, the others hold too.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    default: 10Gi
                    description: Its size. May grow where the storage class allows that, and go back to what volumes have if they never became so large; never shrinks.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: size must be a quantity above zero, such as 10Gi
                      rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))
                  storageClassName:
                    description: Storage class; the cluster's default without it. Cannot change once made.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: storageClassName cannot change once volumes are made
                      rule: self == oldSelf
                type: object
                x-kubernetes-validations:
                - message: storageClassName cannot change once volumes are made
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName)
            required:
            - versions
            type: object
            x-kubernetes-validations:
            - message: build says how to build from source, and there is no source
              rule: '!has(self.build) || has(self.source)'
          status:
            nullable: true
            properties:
              address:
                description: 'Where clients connect: `redis://HOST:PORT`.'
                nullable: true
                type: string
              architecture:
                description: The operator's own when this resource was new. Pods start on nodes of it, unless the chart or the spec names an architecture, or the spec an image.
                nullable: true
                type: string
              badVersions:
                description: Versions that were stopped or taken back, newest first; they are never picked again by themselves.
                items:
                  description: A version that is not picked again by itself.
                  properties:
                    message:
                      default: ''
                      description: Why, for people.
                      type: string
                    reason:
                      description: Why, in one word.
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
                description: The newest build.
                nullable: true
                properties:
                  bytes:
                    description: Bytes of keys and values in that version.
                    format: int64
                    nullable: true
                    type: integer
                  error:
                    description: Why it failed.
                    nullable: true
                    type: string
                  id:
                    description: Tells this build from others, also from an earlier one of the same input.
                    type: string
                  input:
                    description: 'Digest of what was asked for: source and shards.'
                    type: string
                  job:
                    description: Name of the Job.
                    type: string
                  phase:
                    description: '`Running`, `Succeeded` or `Failed`.'
                    type: string
                  progress:
                    description: 'The same for people: `3/4`, `finishing`, `done` or `failed`.'
                    type: string
                  shardsDone:
                    default: 0
                    description: Shards that are done.
                    format: int32
                    type: integer
                  version:
                    description: The version that was made.
                    nullable: true
                    type: string
                required:
                - input
                - job
                - phase
                type: object
              bytes:
                description: Bytes of the serving version.
                format: int64
                nullable: true
                type: integer
              conditions:
                default: []
                description: What holds now, each with a reason a program can read and a message for people.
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
                description: Keys of the serving version.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: The generation of the spec that the rest is about.
                format: int64
                nullable: true
                type: integer
              previousVersion:
                description: The version before.
                nullable: true
                type: string
              replicas:
                description: What each server serves.
                items:
                  properties:
                    error:
                      description: The last thing that went wrong with a version.
                      nullable: true
                      type: string
                    keys:
                      default: 0
                      description: Keys it holds of that version.
                      format: int64
                      type: integer
                    name:
                      description: Its pod.
                      type: string
                    prepared:
                      description: What it has fetched and verified, and would serve when told.
                      nullable: true
                      type: string
                    ready:
                      default: false
                      type: boolean
                    shard:
                      format: int32
                      type: integer
                    state:
                      description: What it does, in its own words.
                      type: string
                    version:
                      description: What it serves.
                      nullable: true
                      type: string
                  required:
                  - name
                  - shard
                  type: object
                maxItems: 1024
                type: array
              restarted:
                description: The word of the annotation `dragnet.dev/restart` that pods were started anew for.
                nullable: true
                type: string
              rollout:
                description: A rollout that is under way, or was stopped.
                nullable: true
                properties:
                  absent:
                    description: Servers that are waited for and do not answer, or whose pods go away; the deadline begins anew when they are back.
                    items:
                      type: string
                    maxItems: 1024
                    type: array
                  before:
                    additionalProperties:
                      description: What a server was like before a rollout.
                      properties:
                        errors:
                          default: 0
                          format: int64
                          type: integer
                        keys:
                          default: 0
                          format: int64
                          type: integer
                        ready:
                          default: false
                          description: What becomes of a server that was not ready says nothing of the version.
                          type: boolean
                        requests:
                          default: 0
                          description: Requests answered, and of those with an error, since the server started.
                          format: int64
                          type: integer
                        restarts:
                          default: 0
                          format: int32
                          type: integer
                      type: object
                    description: What the servers were like before; by their pods.
                    type: object
                  from:
                    description: The version before, to which it goes back.
                    type: string
                  phase:
                    description: What a rollout does.
                    enum:
                    - Preparing
                    - Canary
                    - Waiting
                    - Everywhere
                    - RollingBack
                    - Stopped
                    type: string
                  since:
                    description: When this phase began.
                    type: string
                  unready:
                    additionalProperties:
                      type: string
                    description: Since when a server with the version is not ready; by their pods. For long enough, it goes wrong.
                    type: object
                  version:
                    type: string
                required:
                - from
                - phase
                - since
                - version
                type: object
              servers:
                description: 'Servers that serve what they should, of all: `4/4`.'
                nullable: true
                type: string
              servingVersion:
                description: The version that all servers are to serve; the one before while a rollout is under way.
                nullable: true
                type: string
              targetVersion:
                description: The version that servers are brought to.
                nullable: true
                type: string
              topologyEpoch:
                description: Counts every change of who answers for which hash slots.
                format: int64
                nullable: true
                type: integer
              volumeCapacity:
                description: What the largest of the volumes has.
                maxLength: 32
                type: string
            type: object
        required:
        - spec
        title: BatchDataset
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name may have at most 39 characters: names of pods and Jobs are made of it'
          rule: self.metadata.name.size() <= 39
        - message: 'metadata.name must begin with a letter and have only a-z, 0-9 and dashes: names of Services are made of it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'spec.volume.size: a volume cannot shrink below what it has, which is status.volumeCapacity; to have smaller ones, make a new resource and move to it'
          rule: '!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0'
    served: true
    storage: true
    subresources:
      status: {}
