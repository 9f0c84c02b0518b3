{{- /* Made of crds/dragnet.dev_scanworkers.yaml by `cargo xtask fix`; not to be edited. */ -}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: scanworkers.dragnet.dev
  {{- include "dragnet-crds.metadata" . | nindent 2 }}
spec:
  group: dragnet.dev
  names:
    categories:
    - dragnet
    kind: ScanWorker
    plural: scanworkers
    shortNames:
    - sw
    singular: scanworker
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: DESIRED
      type: integer
    - jsonPath: .status.readyReplicas
      name: PODS
      type: integer
    - jsonPath: .status.sessions
      name: SESSIONS
      type: integer
    - jsonPath: .status.filesPerSecond
      name: FILES/S
      type: integer
    - jsonPath: .status.backlogSegments
      name: BACKLOG
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: STATUS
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
        description: A pool of like scan workers, which take work from an Orchestrator. Its size is fixed, set by kubectl scale or an autoscaler, or follows the backlog.
        properties:
          spec:
            description: A pool of like scan workers.
            properties:
              autoscaling:
                description: Lets the number of pods follow the backlog.
                nullable: true
                properties:
                  maxReplicas:
                    description: Most pods.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.maxReplicas must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  maxStepDown:
                    description: Most pods taken away at a time; half of them, and at least one, without it.
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.maxStepDown must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  maxStepUp:
                    description: Most pods added at a time; twice as many as there are, and at least four, without it.
                    format: int32
                    nullable: true
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.maxStepUp must be between 1 and 10000
                      rule: self >= 1 && self <= 10000
                  minReplicas:
                    default: 0
                    description: |-
                      Fewest pods; 0 lets them all go when nothing is owed. A listing that is due brings one back, so let corpora have a `listingInterval`
                      well above `stabilization` then.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.minReplicas must be between 0 and 10000
                      rule: self >= 0 && self <= 10000
                  stabilization:
                    default: 5m
                    description: Before it becomes smaller, the number must have been too large for so long; a number set by hand stays so long, too.
                    maxLength: 16
                    minLength: 2
                    type: string
                    x-kubernetes-validations:
                    - message: write a length of time such as 30s, 5m or 1h30m
                      rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                    - message: autoscaling.stabilization must be at most 24h
                      rule: duration(self) <= duration('24h')
                  targetBacklog:
                    default: 4
                    description: |-
                      Segments owed for each core: twice as many owed segments, twice as many pods. Of several pools of one Orchestrator each
                      answers for a part of what is owed, as large as its part of the cores that all of them may come to have.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: autoscaling.targetBacklog must be between 1 and 1000000
                      rule: self >= 1 && self <= 1000000
                required:
                - maxReplicas
                type: object
                x-kubernetes-validations:
                - message: autoscaling.minReplicas must not be above autoscaling.maxReplicas
                  rule: self.minReplicas <= self.maxReplicas
              cores:
                default: 1
                description: Scanner processes of each pod, and the CPUs it gets for them.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: cores must be between 1 and 256
                  rule: self >= 1 && self <= 256
              datasets:
                description: BatchDatasets of this namespace that files can be looked up in.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
              drainTimeout:
                default: 60s
                description: Time to finish what is being scanned when a pod is to go. What is not finished is handed back and lost to nobody.
                maxLength: 16
                minLength: 2
                type: string
                x-kubernetes-validations:
                - message: write a length of time such as 30s, 5m or 1h30m
                  rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: drainTimeout must be between 1s and 1h
                  rule: duration(self) >= duration('1s') && duration(self) <= duration('1h')
              engine:
                default: libyara
                description: What runs the rules.
                enum:
                - libyara
                type: string
              fileTimeout:
                description: Time after which the scan of one file is given up; 60 s without it.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: write a length of time such as 30s, 5m or 1h30m
                  rule: self.matches('^([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: fileTimeout must be between 1s and 1h
                  rule: duration(self) >= duration('1s') && duration(self) <= duration('1h')
              image:
                description: Image of the workers; that of the operator without it.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              orchestratorRef:
                description: The Orchestrator to work for; the namespace's only one without it.
                nullable: true
                properties:
                  name:
                    description: Its name.
                    maxLength: 39
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'orchestratorRef cannot change: make another ScanWorker for another Orchestrator'
                  rule: self == oldSelf
              paused:
                default: false
                description: The operator changes nothing while this is true. Pods go on.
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
                default: 1
                description: How many pods. With `autoscaling`, where it starts, and what the operator sets from then on, as an autoscaler does.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: replicas must be between 0 and 10000
                  rule: self >= 0 && self <= 10000
              resources:
                default: {}
                description: |-
                  Of each pod. CPUs are as many as `cores` where nothing is said of them, and the memory asked for is half a GiB and as much for each. A limit must hold
                  `scannerMemory` for each of the `cores`, and half a GiB for all else.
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
              scannerMemory:
                description: 'Address space of one scanner process: rules, mapped file, working memory. 2 GiB without it.'
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: scannerMemory must be a quantity of at least 64Mi
                  rule: isQuantity(self) && quantity(self).compareTo(quantity('64Mi')) >= 0
              storage:
                description: How to get to the files of corpora; as the Orchestrator's storage without it.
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
            type: object
          status:
            nullable: true
            properties:
              architecture:
                description: The operator's own when this resource was new. Pods start on nodes of it, unless the chart or the spec names an architecture, or the spec an image.
                nullable: true
                type: string
              backlogSegments:
                description: Segments that wait for a worker, as a rough number.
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
              filesPerSecond:
                default: 0
                description: Files scanned in a second, all pods together, as a rough number.
                format: int64
                type: integer
              observedGeneration:
                description: The generation of the spec that the rest is about.
                format: int64
                nullable: true
                type: integer
              orchestrator:
                description: The Orchestrator that they take work from.
                nullable: true
                type: string
              readyReplicas:
                default: 0
                description: Of them, ready.
                format: int32
                type: integer
              recommendedReplicas:
                description: Pods that the backlog asks for, within limits; absent without `autoscaling`.
                format: int32
                nullable: true
                type: integer
              replicas:
                default: 0
                description: Pods there are.
                format: int32
                type: integer
              restarted:
                description: The word of the annotation `dragnet.dev/restart` that pods were started anew for.
                nullable: true
                type: string
              selector:
                description: What chooses these pods, for autoscalers.
                nullable: true
                type: string
              sessions:
                default: 0
                description: Sessions that its pods hold with the Orchestrator.
                format: int32
                type: integer
            type: object
        required:
        - spec
        title: ScanWorker
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name may have at most 39 characters: names of pods are made of it'
          rule: self.metadata.name.size() <= 39
        - message: metadata.name must begin with a letter and have only a-z, 0-9 and dashes
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'orchestratorRef cannot change, and these pods already work for status.orchestrator: make another ScanWorker for another Orchestrator'
          rule: has(oldSelf.spec.orchestratorRef) || !has(self.spec.orchestratorRef) || !has(oldSelf.status) || !has(oldSelf.status.orchestrator) || oldSelf.status.orchestrator == self.spec.orchestratorRef.name
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
