# Prometheus alerting rules, tested by charts/tests/alerts.yaml. The chart adds a `runbook` annotation to each, with the
# steps from docs/runbooks/<alert>.md.
groups:
  - name: dragnet-orchestrator
    rules:
      - alert: DragnetNoLeader
        expr: sum by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_leading) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} has no leader: no jobs are assigned and no results are committed"
      - alert: DragnetQuorumLost
        expr: max by (namespace, name) (dragnet_operator_resource_condition{kind="Orchestrator",type="QuorumHealthy"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has had no healthy quorum for 2 minutes"
      - alert: DragnetMemberSilent
        expr: max by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_silent_members) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} do not respond to the leader"
      - alert: DragnetProposalsSlow
        expr: >-
          histogram_quantile(0.99, sum by (namespace, app_kubernetes_io_instance, le)
          (rate(dragnet_orchestrator_proposal_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Raft commits of {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} take {{ $value | humanizeDuration }} at the 99th percentile"
      - alert: DragnetSnapshotsFailing
        expr: >-
          increase(dragnet_orchestrator_applied_entries_total[2h]) > 10000
          and changes(dragnet_orchestrator_snapshot_index[2h]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} has taken no snapshot for 2 hours, and its log is growing"
      - alert: DragnetBackupsFailing
        expr: increase(dragnet_orchestrator_backups_total{outcome="failed"}[6h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} could not write a backup to object storage"
      - alert: DragnetBackupOverdue
        expr: max by (namespace, name) (dragnet_operator_resource_condition{kind="Orchestrator",type="BackupHealthy"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.name }} has no recent backup"
      - alert: DragnetVolumeFillingUp
        expr: >-
          kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-.+-(orchestrator|kv)-[0-9]+"}
          / kubelet_volume_stats_capacity_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has {{ $value | humanizePercentage }} left"
  - name: dragnet-work
    rules:
      - alert: DragnetBacklogWithoutWorkers
        expr: >-
          sum by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_backlog_segments) > 0
          and on (namespace, app_kubernetes_io_instance)
          max by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_sessions) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} has pending files and no workers"
      - alert: DragnetNothingScanned
        expr: >-
          sum by (namespace) (dragnet_orchestrator_backlog_segments) > 0
          and on (namespace) sum by (namespace) (rate(dragnet_worker_files_total[15m])) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Files are pending in {{ $labels.namespace }} and none was scanned in 30 minutes"
      - alert: DragnetScannersCrashing
        expr: sum by (namespace, app_kubernetes_io_instance) (rate(dragnet_worker_scanner_restarts_total[10m])) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Scanners of {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} restart {{ $value | printf "%.1f" }} times per second'
      - alert: DragnetFilesUnanswered
        expr: >-
          sum by (namespace) (rate(dragnet_worker_files_total{outcome=~"timed_out|crashed|unreadable"}[30m]))
          / sum by (namespace) (rate(dragnet_worker_files_total[30m])) > 0.01
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the files in {{ $labels.namespace }} could not be scanned"
      - alert: DragnetStorageUnavailable
        expr: max by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_storage_unavailable) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} cannot use its object storage"
      - alert: DragnetObjectsDamaged
        expr: max by (namespace, app_kubernetes_io_instance) (dragnet_orchestrator_damaged_objects) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} has missing or corrupt objects in its storage"
      - alert: DragnetFilesAbandoned
        expr: sum by (namespace, app_kubernetes_io_instance) (increase(dragnet_orchestrator_abandoned_segments_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} abandoned segments: their files were not scanned"
      - alert: DragnetRuleLeftOut
        expr: sum by (namespace, app_kubernetes_io_instance) (increase(dragnet_worker_wrong_proofs_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Workers of {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} had a prefilter false negative: a matching rule was skipped"
  - name: dragnet-datasets
    rules:
      - alert: DragnetDatasetNotServed
        expr: dragnet_kv_dataset_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} serves no version of dataset {{ $labels.dataset }}"
      - alert: DragnetDatasetVersionFails
        expr: increase(dragnet_kv_dataset_failures_total[1h]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.pod }} cannot load a version of dataset {{ $labels.dataset }} ({{ $labels.kind }})"
      - alert: DragnetDatasetStale
        expr: max by (namespace, name) (dragnet_operator_resource_condition{kind="BatchDataset",type="Fresh"}) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Dataset {{ $labels.namespace }}/{{ $labels.name }} is stale; see its Fresh condition"
      - alert: DragnetDarkReadsDiffer
        expr: >-
          sum by (namespace, dataset) (increase(dragnet_dark_read_comparisons_total
          {result=~"different_value|missing_in_current|missing_in_candidate"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The candidate of dataset {{ $labels.namespace }}/{{ $labels.dataset }} differs from its current source"
      - alert: DragnetDarkReadsSkewed
        expr: sum by (namespace, dataset) (rate(dragnet_dark_read_comparisons_total{result="version_skew"}[15m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The two sources of dataset {{ $labels.namespace }}/{{ $labels.dataset }} have served different versions for an hour"
  - name: dragnet-operator
    rules:
      - alert: DragnetOperatorDown
        expr: absent(dragnet_operator_is_leader == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The operator has no leader: workloads keep running, but nothing is reconciled"
      - alert: DragnetReconcileErrors
        expr: sum by (kind) (rate(dragnet_operator_reconcile_errors_total[10m])) > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The operator fails to reconcile resources of kind {{ $labels.kind }}"
      - alert: DragnetResourceDegraded
        expr: max by (kind, namespace, name) (dragnet_operator_resource_condition{type="Degraded"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} is degraded; see its Degraded condition"
