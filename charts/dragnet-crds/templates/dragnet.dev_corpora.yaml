{{- /* Generated from crds/dragnet.dev_corpora.yaml by `cargo xtask fix`. Do not edit. */ -}}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: corpora.dragnet.dev
  {{- include "dragnet-crds.metadata" . | nindent 2 }}
spec:
  group: dragnet.dev
  names:
    categories:
    - dragnet
    kind: Corpus
    plural: corpora
    shortNames:
    - corp
    singular: corpus
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.url
      name: URL
      type: string
    - jsonPath: .status.files
      name: FILES
      type: integer
    - jsonPath: .status.segments
      name: SEGMENTS
      type: integer
    - jsonPath: .status.skipped
      name: SKIPPED
      type: integer
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: READY
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: STATUS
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
        description: A named, growing set of files in object storage. It is listed periodically, and new files are scanned with every ruleset.
        properties:
          spec:
            description: A named, growing set of files in object storage.
            properties:
              adaptiveListing:
                description: |-
                  Whether to wait longer between listings when listings are expensive. `listingInterval` is then the minimum wait.
                  Default: true if `listingInterval` has its default value.
                nullable: true
                type: boolean
              allHashes:
                description: |-
                  Whether MD5 and SHA-1 are stored for all files, so that look-ups by those hashes are complete. Files with
                  findings always have them. If omitted, this is on for a new corpus, and an existing corpus keeps its setting.
                nullable: true
                type: boolean
              archives:
                description: |-
                  Settings for scanning inside archives. If omitted, a new corpus opens archives with the default limits, and an
                  existing corpus keeps its settings.
                nullable: true
                properties:
                  enabled:
                    default: true
                    description: Whether the members of archives are scanned. Changing it rescans the corpus.
                    type: boolean
                  maxContainerSize:
                    description: |-
                      Size limit for archives and disk images above `maxFileSize`, which are then scanned member by member.
                      `maxMembers` and `maxTotalSize` grow with an archive's size, unless they are below their defaults. Default: off.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: archives.maxContainerSize must be a quantity between 1 and 1Ti, such as 32Gi
                      rule: isQuantity(self) && quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('1Ti')) <= 0
                  maxDepth:
                    default: 8
                    description: Maximum nesting depth. At 1, archives inside archives are not opened.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: archives.maxDepth must be between 1 and 64
                      rule: self >= 1 && self <= 64
                  maxMembers:
                    default: 100000
                    description: Maximum number of members, at all depths.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: archives.maxMembers must be between 1 and 10000000
                      rule: self >= 1 && self <= 10000000
                  maxTotalSize:
                    default: 4Gi
                    description: Maximum total size of the unpacked data.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: archives.maxTotalSize must be a quantity between 1 and 1Ti, such as 4Gi
                      rule: isQuantity(self) && quantity(self).compareTo(quantity('1')) >= 0 && quantity(self).compareTo(quantity('1Ti')) <= 0
                  scanLargeFiles:
                    description: |-
                      Whether other files and members above `maxFileSize` are scanned whole, up to `maxContainerSize`, which then
                      defaults to 32Gi. Turning it on rescans the files that were too large. Not allowed with `gatingRulesets`.
                    type: boolean
                type: object
              compaction:
                default: true
                description: Whether small segments are merged in the background.
                type: boolean
              datasets:
                description: |-
                  Names of the BatchDatasets in which scanned files are looked up. The datasets must be in this namespace, or in
                  the Site's namespace if `siteRef` is set. If several datasets contain a file, rules see the values from the
                  first such dataset in this list. `NAME:good` sets `known_good` for every listed file. `NAME:bad` sets
                  `known_bad`, for which the Orchestrator creates the ruleset `known-bad`.
                items:
                  maxLength: 68
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: each entry of datasets must be NAME, NAME:good or NAME:bad, with a name of at most 63 characters
                  rule: self.all(entry, entry.matches('^[^:]{1,63}(:good|:bad)?$'))
              events:
                description: 'Source of change events, which report new files without a listing. Default: none.'
                nullable: true
                properties:
                  queueUrl:
                    description: URL of the SQS queue. It must be at or below a URL in `spec.allowedQueues` of the Orchestrator or Site.
                    maxLength: 1024
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: events.queueUrl must be a URL such as https://sqs.REGION.amazonaws.com/ACCOUNT/QUEUE, without credentials or a query
                      rule: self.matches('^https?://[^/@?# ]+/[^@?# ]+$')
                  source:
                    description: '`Webhook` accepts notifications at the web server''s events endpoint. `SQS` receives them from a queue.'
                    enum:
                    - Webhook
                    - SQS
                    type: string
                required:
                - source
                type: object
                x-kubernetes-validations:
                - message: events.queueUrl is required with the source SQS, and not allowed with others
                  rule: has(self.queueUrl) == (self.source == 'SQS')
              exclude:
                description: Glob patterns of the files to skip, relative to the URL. These patterns take precedence over `include`.
                items:
                  maxLength: 256
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              gatingRulesets:
                description: |-
                  Names of the rulesets that give each file a verdict. A new file is pending while one of them is missing or
                  paused. Default: files have no verdicts.
                items:
                  maxLength: 63
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
              hostPattern:
                description: |-
                  The part of a file's path that names its host, relative to the URL, such as `collections/*/{host}/`. A change
                  needs no rescan. Up to 16 patterns, one per line; the first that matches wins. Default: files have no host.
                maxLength: 4112
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: hostPattern must contain {host}, as in collections/*/{host}/
                  rule: self.contains('{host}')
              include:
                description: 'Glob patterns of the files to scan, relative to the URL, such as `**/*.exe`. Default: all files.'
                items:
                  maxLength: 256
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
              index:
                description: 'A content index, which lets hunts and searches skip most files. `{}` enables it with the defaults. Default: none.'
                nullable: true
                properties:
                  percent:
                    default: 4
                    description: Size of the index as a percentage of the files' size. A change applies to segments that are indexed later.
                    format: int32
                    type: integer
                    x-kubernetes-validations:
                    - message: index.percent must be between 2 and 8
                      rule: self >= 2 && self <= 8
                type: object
              keepResultsFor:
                description: |-
                  Time for which the results are kept after this resource is deleted. A Corpus with the same name and URL gets
                  them back. `0s` deletes them at once. Default: 7d.
                maxLength: 16
                minLength: 2
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: keepResultsFor must be at most 90d
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 7776000'
              listingInterval:
                default: 5m
                description: Time from the end of one listing to the start of the next.
                maxLength: 16
                minLength: 2
                type: string
                x-kubernetes-validations:
                - message: must be a duration such as 30s, 5m, 1h30m or 30d
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?$')
                - message: listingInterval must be between 1s and 720h
                  rule: '(self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() >= 1 && (self.contains(''d'') ? int(self.split(''d'')[0]) * 82800 : 0) + duration(self.replace(''d'', ''h'')).getSeconds() <= 2592000'
              maxFileSize:
                default: 512Mi
                description: |-
                  Maximum size of a scanned file. Larger files are counted as too large. Raising the limit immediately queues the
                  files that now fit for scanning.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: 'maxFileSize must be a quantity above zero and at most 2G: larger files cannot be scanned'
                  rule: isQuantity(self) && quantity(self).isGreaterThan(quantity('0')) && quantity(self).compareTo(quantity('2G')) <= 0
              orchestratorRef:
                description: 'Orchestrator that manages this corpus. Default: the only Orchestrator in the namespace.'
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
                description: Suspends reconciliation. Listings and scans continue.
                type: boolean
              readBudget:
                description: |-
                  The most that a ruleset version may read from existing files: a size such as `500Gi`, or a share such as `2%`.
                  Rules that exceed it wait for `dragnet rules approve`. Default: no limit.
                maxLength: 20
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: readBudget must be a size such as 500Gi, or a share from 0% to 100%
                  rule: self.matches('^((100|[0-9]{1,2}([.][0-9]{1,3})?)%|[0-9]{1,18}B?|[0-9]{1,6}[KMGT](i|iB|B))$')
              siteRef:
                description: Site that manages this corpus, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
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
              url:
                description: |-
                  Location of the files: `s3://bucket/prefix`, `gs://bucket/prefix` or
                  `az://container@account.blob.core.windows.net/prefix`. It can be corrected until a file is found.
                maxLength: 1024
                type: string
                x-kubernetes-validations:
                - message: url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work
                  rule: self.matches('^(s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]|gs://[a-z0-9][a-z0-9._-]{1,61}[a-z0-9]|az://[a-z0-9][a-z0-9-]{1,61}[a-z0-9]@[a-z0-9]{3,24}[.]blob[.]core[.]windows[.]net)(/[^?#]*)?$')
            required:
            - url
            type: object
            x-kubernetes-validations:
            - message: set either orchestratorRef or siteRef, not both
              rule: '!has(self.orchestratorRef) || !has(self.siteRef)'
          status:
            default:
              observedGeneration: -1
            properties:
              bytes:
                default: 0
                description: Total size of the files, in bytes.
                format: int64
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
              eventsTokenExpiresAt:
                description: Time at which the API token that sends the change events expires, in RFC 3339 format.
                nullable: true
                type: string
              files:
                default: 0
                description: Number of files in the corpus.
                format: int64
                type: integer
              gone:
                default: 0
                description: Number of files that were deleted or changed after they were listed.
                format: int64
                type: integer
              indexedSegments:
                description: Number of segments that have a content index. Absent without `spec.index`.
                format: int64
                nullable: true
                type: integer
              missedByEvents:
                description: Number of new files that a listing found but that no change event reported. Absent without `spec.events`.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              orchestrator:
                description: Orchestrator that manages this corpus.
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
              segments:
                default: 0
                description: Number of segments.
                format: int64
                type: integer
              site:
                description: Site that manages this corpus, as `NAMESPACE/NAME`.
                nullable: true
                type: string
              skipped:
                default: 0
                description: |-
                  Number of entries that listings skipped: special files, links, unreadable entries, files deleted during the
                  listing, and files filtered out by `spec.include` and `spec.exclude`.
                format: int64
                type: integer
              warnings:
                description: Settings and annotations that are ignored, each with its remedy.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: Corpus
        type: object
        x-kubernetes-validations:
        - message: 'spec.url cannot change once files were found: existing results refer to the files at this URL; create another Corpus'
          rule: self.spec.url == oldSelf.spec.url || !has(oldSelf.status) || !((has(oldSelf.status.files) && oldSelf.status.files > 0) || (has(oldSelf.status.gone) && oldSelf.status.gone > 0))
        - message: metadata.name must have at most 63 characters
          rule: self.metadata.name.size() <= 63
        - message: 'orchestratorRef cannot change to a value other than status.orchestrator, which manages this corpus: create another Corpus for another Orchestrator'
          rule: '!has(self.spec.orchestratorRef) || !has(oldSelf.status) || !has(oldSelf.status.orchestrator) || oldSelf.status.orchestrator == self.spec.orchestratorRef.name || (has(oldSelf.spec.orchestratorRef) && oldSelf.spec.orchestratorRef.name == self.spec.orchestratorRef.name)'
        - message: 'siteRef cannot change once a Site or an Orchestrator manages this corpus: create another Corpus'
          rule: '!has(oldSelf.status) || (!has(oldSelf.status.site) && !has(oldSelf.status.orchestrator)) || (has(self.spec.siteRef) ? has(oldSelf.spec.siteRef) && self.spec.siteRef == oldSelf.spec.siteRef : !has(oldSelf.spec.siteRef))'
    served: true
    storage: true
    subresources:
      status: {}
