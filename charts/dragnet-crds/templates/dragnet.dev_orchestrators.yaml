{{- /* Made of crds/dragnet.dev_orchestrators.yaml by `cargo xtask fix`; not to be edited. */ -}}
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
        description: 'A cluster of orchestrators: one, three or five members that agree by Raft, each with a volume of its own.'
        properties:
          spec:
            description: 'A cluster of orchestrators: one, three or five members that agree by Raft, each with a volume of its own.'
            properties:
              access:
                description: |-
                  Who is let in by the members. Members and workers change one by one, and work goes on. Without it a new cluster is `strict`, or what the
                  operator's chart says, and one that was made before there was a choice stays `open`.
                enum:
                - open
                - both
                - strict
                nullable: true
                type: string
              backup:
                description: Regular backups to object storage; none without it.
                nullable: true
                properties:
                  credentials:
                    description: 'How to get there, if not as to `storage`: so that whoever loses that one, or its keys, keeps the backups.'
                    nullable: true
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
                        description: A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if there is one.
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
                    type: object
                    x-kubernetes-validations:
                    - message: 'endpoint is without encryption (http://); write https://, or allowHttp: true if that is what you want'
                      rule: '!has(self.endpoint) || !self.endpoint.startsWith(''http://'') || (has(self.allowHttp) && self.allowHttp)'
                  interval:
                    default: 6h
                    description: Time from one backup to the next.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: backup.interval must be between 10s and 720h
                      rule: duration(self) >= duration('10s') && duration(self) <= duration('720h')
                  keep:
                    default: 7
                    description: How many of this cluster's to keep; older ones are deleted once a newer one is written.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: backup.keep must be between 1 and 1000
                      rule: self >= 1 && self <= 1000
                  logMib:
                    default: 256
                    description: One more as soon as so many MiB were appended to the log since the last one.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: backup.logMib must be between 1 and 65536
                      rule: self >= 1 && self <= 65536
                  url:
                    description: The folder to write to, as in `storage.url`.
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: backup.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                      rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                required:
                - url
                type: object
              bootstrap:
                description: How the cluster begins; empty without it.
                nullable: true
                properties:
                  recovery:
                    description: From a backup, as a new cluster.
                    nullable: true
                    properties:
                      clusterId:
                        description: The cluster whose backup is meant, as `status.clusterId` of its Orchestrator said; needed where a folder has those of several.
                        maxLength: 63
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: 'bootstrap.recovery.clusterId must be the name of a cluster: a-z, 0-9 and dashes, as in the names of its backups'
                          rule: self.matches('^[a-z0-9-]{1,63}$')
                      url:
                        description: A backup, or a folder of backups whose newest is taken. Reached with the credentials of `backup` if it has its own, else with those of `storage`.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                        - message: bootstrap.recovery.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                          rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
                    required:
                    - url
                    type: object
                type: object
              forgetAfter:
                description: |-
                  Forget versions of rulesets that newer ones replaced, and hunts of retired rulesets with their findings, so long after they ended. Backups that
                  are younger can be restored whole. Everything is kept without it.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: write a length of time such as 30s, 5m or 1h30m
                  rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: forgetAfter must be between 1h and 87600h, which is ten years
                  rule: duration(self) >= duration('1h') && duration(self) <= duration('87600h')
              image:
                description: Image of the members; that of the operator without it.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              paused:
                default: false
                description: The operator changes nothing while this is true. Pods go on, and so do backups.
                type: boolean
              pods:
                default: {}
                description: What may be said about the pods beyond what they are.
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
                default: 3
                description: 'How many members: 1, 3 or 5. One is for trying out: it cannot be replaced without a pause.'
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'replicas must be 1, 3 or 5: an even number tolerates no more lost members than one less'
                  rule: self in [1, 3, 5]
              resources:
                default: {}
                description: Of each member. Half a GiB of memory and a tenth of a CPU are asked for where nothing is said of them.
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
              sessionTtl:
                description: Silent for so long, a worker loses its session and its work; 10 s without it.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: write a length of time such as 30s, 5m or 1h30m
                  rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: sessionTtl must be between 2s and 10m
                  rule: duration(self) >= duration('2s') && duration(self) <= duration('10m')
              snapshots:
                default:
                  interval: 10m
                  logMib: 64
                description: When members write snapshots to their volume.
                properties:
                  interval:
                    default: 10m
                    description: At least so often while the log grows.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: snapshots.interval must be between 10s and 168h
                      rule: duration(self) >= duration('10s') && duration(self) <= duration('168h')
                  logMib:
                    default: 64
                    description: Once so many MiB were appended to the log since the last one.
                    format: int64
                    type: integer
                    x-kubernetes-validations:
                    - message: snapshots.logMib must be between 1 and 65536
                      rule: self >= 1 && self <= 65536
                type: object
              storage:
                description: Object storage for rulesets, manifests and findings.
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
                - message: 'storage.url cannot change: what is stored there would be lost to the cluster'
                  rule: self.url == oldSelf.url
              volume:
                default:
                  policy:
                    whenDeleted: Retain
                    whenScaled: Delete
                  size: 10Gi
                description: 'The volume of each member: its identity, log and snapshots.'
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
            - storage
            type: object
            x-kubernetes-validations:
            - message: bootstrap is only for a new resource; to restore a cluster that lost its quorum, use the annotation dragnet.dev/recover-from
              rule: has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) || self.bootstrap == oldSelf.bootstrap)
          status:
            description: What the operator saw and did.
            nullable: true
            properties:
              access:
                description: Who is let in.
                nullable: true
                properties:
                  members:
                    description: What members are started with at the moment. Between `open` and `strict` that is `both` for a while.
                    enum:
                    - open
                    - both
                    - strict
                    type: string
                  signer:
                    description: |-
                      Who signs the CertificateSigningRequests of people; without it they find a certificate in the Secrets `dragnet-viewer`, `dragnet-analyst`,
                      `dragnet-curator` and `dragnet-admin`, as far as they may read those.
                    nullable: true
                    type: string
                  wanted:
                    description: What `spec.access` said last, or what was chosen when the cluster was made. It counts while `spec.access` says nothing.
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
                description: Whether volumes that were kept brought the cluster along; then nothing was founded, and `bootstrap` did not count.
                type: boolean
              architecture:
                description: The operator's own when this resource was new. Pods start on nodes of it, unless the chart or the spec names an architecture, or the spec an image.
                nullable: true
                type: string
              backlog:
                description: The same by class.
                items:
                  properties:
                    class:
                      description: '`urgent`, `fresh`, `sweep` or `background`; `other` of an orchestrator that knows more.'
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
                description: Segments that wait for a worker, all classes.
                format: int64
                nullable: true
                type: integer
              backup:
                description: Of regular backups.
                nullable: true
                properties:
                  asked:
                    description: The word of the annotation `dragnet.dev/backup` that one was written for.
                    nullable: true
                    type: string
                  error:
                    description: Why the last attempt failed; absent when it did not.
                    nullable: true
                    type: string
                  kept:
                    default: 0
                    description: How many there are of this cluster.
                    format: int32
                    type: integer
                  lastIndex:
                    description: Log index it reaches.
                    format: int64
                    nullable: true
                    type: integer
                  lastTime:
                    description: 'What was decided until then is in it. It may be older itself: a state that has not changed is not written again.'
                    format: date-time
                    type: string
                  lastUrl:
                    description: The newest one.
                    nullable: true
                    type: string
                type: object
              clusterId:
                description: Name of the Raft cluster. Written before the cluster is founded, so that it is founded once; with `founded` it exists.
                nullable: true
                type: string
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
              founded:
                default: false
                description: Whether the cluster exists. From then on nothing but an explicit instruction makes another.
                type: boolean
              leader:
                description: Pod of the member that leads.
                nullable: true
                type: string
              members:
                description: Members and pods on their way to be members, by name.
                items:
                  properties:
                    lag:
                      description: Log entries it is behind, as a rough number; absent where the leader does not know.
                      format: int64
                      nullable: true
                      type: integer
                    name:
                      description: Its pod.
                      type: string
                    nodeId:
                      description: Raft id; absent before it has one.
                      format: int64
                      nullable: true
                      type: integer
                    ready:
                      default: false
                      description: Whether it answers and has caught up.
                      type: boolean
                    role:
                      enum:
                      - Leader
                      - Voter
                      - Learner
                      - None
                      type: string
                    version:
                      description: Version of its program.
                      nullable: true
                      type: string
                  required:
                  - name
                  - role
                  type: object
                maxItems: 16
                type: array
              observedGeneration:
                description: The generation of the spec that the rest is about.
                format: int64
                nullable: true
                type: integer
              readyReplicas:
                default: 0
                description: Pods that are ready.
                format: int32
                type: integer
              recoveredFrom:
                description: The recovery instruction that was carried out, so that it is carried out once; kept until the annotation is removed.
                nullable: true
                type: string
              recovery:
                description: A recovery that is under way. Once begun it is carried through, whatever becomes of the instruction.
                nullable: true
                properties:
                  backup:
                    description: The backup that it came to.
                    type: string
                  from:
                    description: The instruction, as it was given.
                    type: string
                  lostClusterId:
                    description: The cluster that was lost.
                    type: string
                required:
                - backup
                - from
                - lostClusterId
                type: object
              restarted:
                description: The word of the annotation `dragnet.dev/restart` that pods were started anew for.
                nullable: true
                type: string
              roll:
                description: A replacement of pods that is under way or waits for its turn.
                nullable: true
                properties:
                  aside:
                    description: 'Whether no other cluster waits for this one: its pods were changed here, or members were missing before.'
                    type: boolean
                  staged:
                    default: false
                    description: Whether it waits, because the operator itself is the cause and other clusters come first.
                    type: boolean
                  template:
                    description: Digest of the pod template that pods are brought to.
                    type: string
                  updated:
                    description: Pods that have it already.
                    format: int32
                    type: integer
                required:
                - template
                - updated
                type: object
              term:
                description: Raft term.
                format: int64
                nullable: true
                type: integer
              volumeCapacity:
                description: What the largest of the volumes has.
                maxLength: 32
                type: string
              voters:
                default: 0
                description: Members that vote.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: Orchestrator
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name may have at most 39 characters: names of pods and volumes are made of it'
          rule: self.metadata.name.size() <= 39
        - message: 'metadata.name must begin with a letter and have only a-z, 0-9 and dashes: names of Services are made of it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'spec.volume.size: a volume cannot shrink below what it has, which is status.volumeCapacity; to have smaller ones, make a new resource and move to it'
          rule: '!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0'
    served: true
    storage: true
    subresources:
      status: {}
