# Generated from crates/crd by `cargo xtask fix`; not to be edited.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: alertdestinations.dragnet.dev
spec:
  group: dragnet.dev
  names:
    categories:
    - dragnet
    kind: AlertDestination
    plural: alertdestinations
    shortNames:
    - dest
    singular: alertdestination
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.format
      name: FORMAT
      type: string
    - jsonPath: .status.origin
      name: ORIGIN
      type: string
    - jsonPath: .status.receipt.delivered
      name: DELIVERED
      type: integer
    - jsonPath: .status.receipt.pending
      name: PENDING
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: STATUS
      type: string
    - jsonPath: .status.receipt.heldBack
      name: HELD BACK
      priority: 1
      type: string
    - jsonPath: .status.receipt.failed
      name: FAILED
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
        description: A webhook, Splunk HEC endpoint or Slack channel that receives an alert for each new finding. Deleting the resource discards its pending alerts.
        properties:
          spec:
            description: A receiver of alerts for new findings.
            properties:
              batchSize:
                description: Maximum number of alerts in one request. The default depends on the format.
                format: int32
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: batchSize must be between 1 and 1000
                  rule: self >= 1 && self <= 1000
              caBundle:
                description: CA certificates of the receiver in PEM format. Not needed for a publicly trusted CA.
                maxLength: 65536
                minLength: 1
                nullable: true
                type: string
              filter:
                default: {}
                description: 'Findings that cause an alert. A finding must match every field that is set. Default: all findings.'
                properties:
                  corpora:
                    description: Names of corpora. A finding must come from one of these corpora.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  minSeverity:
                    description: Minimum severity that causes an alert. A finding's severity comes from its rule's metadata.
                    enum:
                    - informational
                    - low
                    - medium
                    - high
                    - critical
                    - null
                    nullable: true
                    type: string
                  rules:
                    description: Glob patterns of rule names, such as `ransom_*`. A finding's rule must match one of the patterns.
                    items:
                      maxLength: 128
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  rulesets:
                    description: Names of rulesets. A finding must come from one of these rulesets.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  tags:
                    description: Rule tags. A finding's rule must have at least one of these tags.
                    items:
                      maxLength: 128
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                type: object
              format:
                description: |-
                  Format of the alerts. `json`, `ocsf` and `ecs` are sent as webhooks, and are signed according to the Standard
                  Webhooks specification.
                enum:
                - json
                - ocsf
                - ecs
                - splunk-hec
                - slack
                - s3-tags
                type: string
              headers:
                description: |-
                  Additional HTTP headers with secret values, such as an API key. Changing their names withdraws the
                  destination's approval.
                items:
                  description: An HTTP header whose value is stored in a Secret.
                  properties:
                    name:
                      description: Name of the header, such as `X-Api-Key`.
                      maxLength: 64
                      type: string
                      x-kubernetes-validations:
                      - message: a header's name must be an HTTP header name such as X-Api-Key, without a colon or spaces
                        rule: self.matches('^[-A-Za-z0-9!#$%&*+.^_|~]+$')
                    valueFrom:
                      description: Key of a Secret that holds the header's value.
                      properties:
                        key:
                          description: Key in the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          default: dragnet-alerts
                          description: |-
                            Name of the Secret. The operator needs permission to read the Secret; see the Helm chart's value
                            `rbac.userSecrets`.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - key
                      type: object
                  required:
                  - name
                  - valueFrom
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              includeMatches:
                default: false
                description: Includes the matched bytes in alerts.
                type: boolean
              maxPerRulePerHour:
                description: |-
                  Maximum number of alerts that each rule may send per hour, or 0 for no limit. Alerts over the limit are not
                  sent, and a later notice reports how many were suppressed. Default: 10 for Slack, and otherwise 0.
                format: int32
                nullable: true
                type: integer
                x-kubernetes-validations:
                - message: maxPerRulePerHour must not be negative; 0 means no limit
                  rule: self >= 0
              orchestratorRef:
                description: 'Orchestrator that sends the alerts. Default: the only Orchestrator in the namespace.'
                nullable: true
                properties:
                  name:
                    description: Name of the Orchestrator.
                    maxLength: 39
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              paused:
                default: false
                description: Pauses delivery. Alerts stay pending until it resumes.
                type: boolean
              roleArn:
                description: |-
                  IAM role that the orchestrator assumes to write tags, instead of `secretFrom`. The external ID is
                  `dragnet-TENANT`. An administrator must approve the role with `dragnet alerts approve`.
                maxLength: 2048
                minLength: 1
                nullable: true
                type: string
              secretFrom:
                description: Key of a Secret that holds a webhook's signing secret (`whsec_` followed by base64) or the Splunk HEC token.
                nullable: true
                properties:
                  key:
                    description: Key in the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    default: dragnet-alerts
                    description: |-
                      Name of the Secret. The operator needs permission to read the Secret; see the Helm chart's value
                      `rbac.userSecrets`.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - key
                type: object
              siteRef:
                description: Site that sends the alerts, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
                nullable: true
                properties:
                  name:
                    description: Name of the Site.
                    maxLength: 39
                    minLength: 1
                    type: string
                  namespace:
                    description: 'Namespace of the Site. Default: the namespace of this resource.'
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                required:
                - name
                type: object
              triage:
                default: false
                description: Also sends an event for each change to the state, note or assignee of a selected finding.
                type: boolean
              unscanned:
                default: false
                description: Also sends an alert for each file that could not be scanned.
                type: boolean
              url:
                description: |-
                  URL of the receiver. If the URL contains a secret, use `urlFrom` instead: this field is visible to everyone who
                  can view the resource.
                maxLength: 2048
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: url must be http://host/path or https://host/path; use urlFrom for a URL with a query
                  rule: self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')
              urlFrom:
                description: Key of a Secret that holds the URL of the receiver.
                nullable: true
                properties:
                  key:
                    description: Key in the Secret.
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    default: dragnet-alerts
                    description: |-
                      Name of the Secret. The operator needs permission to read the Secret; see the Helm chart's value
                      `rbac.userSecrets`.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - key
                type: object
              verdicts:
                default: false
                description: |-
                  Also sends the first verdict of each file, and every change. Of the filter, only `corpora` applies to them.
                  Requires the format `json` or `splunk-hec`. The format `s3-tags` always writes verdicts, as tags.
                type: boolean
              webUrl:
                description: |-
                  Base URL of the web UI, for the links in alerts. Default: the URL of the web server in `spec.web` of the
                  Orchestrator or Site.
                maxLength: 300
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: webUrl must be https://host or https://host:port, without a path
                  rule: self.matches('^https?://[-a-zA-Z0-9.]+(:[0-9]{1,5})?/?$')
            required:
            - format
            type: object
            x-kubernetes-validations:
            - message: set either orchestratorRef or siteRef, not both
              rule: '!has(self.orchestratorRef) || !has(self.siteRef)'
            - message: set either url or urlFrom
              rule: has(self.url) != has(self.urlFrom)
            - message: 'secretFrom is required: it holds a webhook''s signing secret, the token for splunk-hec, or ACCESS_KEY_ID:SECRET_ACCESS_KEY for s3-tags without roleArn'
              rule: self.format == 'slack' || has(self.secretFrom) || has(self.roleArn)
            - message: roleArn is only for the format s3-tags, and replaces secretFrom
              rule: '!has(self.roleArn) || (self.format == ''s3-tags'' && !has(self.secretFrom))'
            - message: the format slack takes only urlFrom, because the URL of a Slack webhook is its secret
              rule: self.format != 'slack' || (!has(self.url) && !has(self.secretFrom))
          status:
            default:
              observedGeneration: -1
            description: Observed state of an AlertDestination.
            properties:
              approvedCorpus:
                description: Corpus whose objects an `s3-tags` destination is approved to tag.
                nullable: true
                type: string
              approvedLocation:
                description: URL of that corpus at the time of the approval. Another URL needs `dragnet alerts approve`.
                nullable: true
                type: string
              clusterId:
                description: ID of the Orchestrator's cluster that last had this destination.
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
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              orchestrator:
                description: Orchestrator that manages this destination.
                nullable: true
                type: string
              origin:
                description: Scheme, host and port of the receiver. The rest of its URL is never shown.
                nullable: true
                type: string
              receipt:
                description: 'Numbers of alerts: `due = delivered + pending + heldBack + failed`.'
                nullable: true
                properties:
                  delivered:
                    description: Number of alerts that the receiver accepted.
                    format: int64
                    type: integer
                  due:
                    description: Number of alerts that passed the filter.
                    format: int64
                    type: integer
                  failed:
                    description: Number of alerts that were rejected permanently or lost.
                    format: int64
                    type: integer
                  heldBack:
                    description: |-
                      Number of alerts that were not sent because they are false positives, exceed `maxPerRulePerHour` or were
                      summarized.
                    format: int64
                    type: integer
                  pending:
                    description: Number of alerts waiting for delivery.
                    format: int64
                    type: integer
                  uncountedResults:
                    default: 0
                    description: |-
                      Number of scan results that the orchestrator leader has not checked for alerts yet. Alerts from these results
                      are not included in `due` and `pending`.
                    format: int64
                    type: integer
                required:
                - delivered
                - due
                - failed
                - heldBack
                - pending
                type: object
              replayed:
                description: |-
                  Last value of the `dragnet.dev/replay` annotation that the operator acted on. A replay queues alerts for all
                  current findings.
                nullable: true
                type: string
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
              site:
                description: Site that manages this destination, as `NAMESPACE/NAME`.
                nullable: true
                type: string
              test:
                description: Result of the last test alert. Set the annotation `dragnet.dev/test` to send a test alert.
                nullable: true
                properties:
                  delivered:
                    description: Whether the receiver accepted the test alert.
                    type: boolean
                  message:
                    description: The receiver's response, or the error.
                    type: string
                  request:
                    description: Value of the `dragnet.dev/test` annotation that requested the test.
                    type: string
                required:
                - delivered
                - message
                - request
                type: object
              warnings:
                description: Settings and annotations that are ignored, each with its remedy.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: AlertDestination
        type: object
        x-kubernetes-validations:
        - message: metadata.name must have at most 63 characters
          rule: self.metadata.name.size() <= 63
        - message: 'orchestratorRef cannot change to a value other than status.orchestrator, which manages this destination: create another AlertDestination for another Orchestrator'
          rule: '!has(self.spec.orchestratorRef) || !has(oldSelf.status) || !has(oldSelf.status.orchestrator) || oldSelf.status.orchestrator == self.spec.orchestratorRef.name || (has(oldSelf.spec.orchestratorRef) && oldSelf.spec.orchestratorRef.name == self.spec.orchestratorRef.name)'
        - message: 'siteRef cannot change once a Site or an Orchestrator manages this destination: create another AlertDestination'
          rule: '!has(oldSelf.status) || (!has(oldSelf.status.site) && !has(oldSelf.status.orchestrator)) || (has(self.spec.siteRef) ? has(oldSelf.spec.siteRef) && self.spec.siteRef == oldSelf.spec.siteRef : !has(oldSelf.spec.siteRef))'
    served: true
    storage: true
    subresources:
      status: {}
