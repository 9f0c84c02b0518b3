# Made of docs/runbooks, see charts/tests/it/runbooks.rs; not to be edited.
DragnetAlertsFailed: |
  What to look at

  The leader logs the ID of each rejected alert, which also opens its finding, and the key of each lost object.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet alerts show {{ $labels.destination }} --tenant {{ $labels.tenant }}
  kubectl -n {{ $labels.namespace }} logs -l app.kubernetes.io/component=orchestrator --tail=-1 | grep -E 'alert rejected|alerts lost'

  What to do

  1. If the receiver responded with 413, raise its size limit, or stop sending matched bytes. For 400 and 422, find the
     reason in the receiver's log.
  2. If an object was lost, continue with DragnetObjectsDamaged.
  3. If the logs have neither, the outbox overflowed during a long outage. Continue with
     DragnetAlertsUndelivered. If the destination has `--triage` and was never down, too many
     results waited to be compared. A replay does not close or reopen their tickets, so compare
     the open tickets with `dragnet findings`.
  4. Once the cause is fixed, `dragnet alerts replay` sends all current findings again, with the same IDs.
DragnetAlertsUndelivered: |
  What to look at

  The destination's status has its receipt, the last error and the time of the next attempt. A test is sent at once.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet alerts show {{ $labels.destination }} --tenant {{ $labels.tenant }}
  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet alerts test {{ $labels.destination }} --tenant {{ $labels.tenant }}

  What to do

  1. If the destination awaits approval, have an administrator check its origin and run `dragnet alerts approve`.
  2. If connections fail or time out, check the receiver, and that NetworkPolicies let the orchestrators reach it.
     With a proxy, check its log and credentials, and the chart's value `networkPolicy.proxyEgress`.
  3. If the receiver responds with a redirect or a 4xx status other than 410 and 429, correct the URL, secret, headers or
     format with `dragnet alerts set`, or in the AlertDestination.
  4. If the secret cannot be decrypted, restore the key to the keyring, or set the URL and secret again.
  5. If findings cannot be read, continue with DragnetStorageUnavailable.
  6. If the status is 429 or there is no error, the receiver is too slow. Raise the batch size or narrow the filter.
  7. If the receiver responded with 410 Gone, delivery has stopped. Set a new URL, or resume the destination. In an
     AlertDestination, set `spec.paused` to true and back to false.
  8. If the receiver is gone for good, remove the destination. Its pending alerts keep old findings in storage.
DragnetBackgroundJobFailing: |
  What to look at

  The status has each job's error and last success. Orchestrators also log "background job failed".

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet status --jobs

  What to do

  1. Fix `audit_archive` first: records are lost once 20,000 are waiting.
  2. If the error names an object, check that the storage has space, and that its policy allows reading, writing, listing
     and deleting under that prefix.
  3. If it names a member or a worker, read that pod's log, and restart or upgrade it.
  4. If the job has been running for too long, check the storage's latency, and then restart the member that runs it.
  5. Wait for the retry. Most jobs retry within seconds, and garbage collection within an hour or after a manual one.
DragnetBacklogWithoutWorkers: |
  What to look at

  kubectl -n {{ $labels.namespace }} get scanworkers,orchestrators -o wide
  kubectl -n {{ $labels.namespace }} get pods -l app.kubernetes.io/component=scan-worker

  What to do

  1. If this Orchestrator has no ScanWorker, or one with `replicas: 0` and no `autoscaling`, create one or scale it up.
  2. If `autoscaling` is set and there are no pods, read the `ScalingActive` condition. Autoscaling needs a running
     operator: see DragnetOperatorDown.
  3. If another autoscaler such as KEDA sizes the pool, check that it also reads `dragnet_orchestrator_worker_demand`.
  4. If pods run but have no session, their logs show the address they try. NetworkPolicies must allow port 7601.
DragnetBackupOverdue: |
  What to look at

  kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o jsonpath='{.status.backup}'
  kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o jsonpath='{.status.conditions[?(@.type=="BackupHealthy")]}'

  What to do

  1. If the reason is `BackupFailed`, the message has the error. Continue with
     DragnetBackupsFailing.
  2. If the reason is `BackupOverdue` and there is no leader, start with DragnetNoLeader.
  3. If the reason is `BackupOverdue` and there is a leader, take a backup manually. It either succeeds or shows the
     error:

     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-0 -- /dragnet cluster backup \
       --to "$(kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o jsonpath='{.spec.backup.url}')"

  4. If manual backups work but scheduled ones do not start, check the operator, which schedules them:

     kubectl -n dragnet-system logs -l app.kubernetes.io/component=operator --tail=-1 | grep 'reconcile failed'
DragnetBackupsFailing: |
  What to look at

  The full error is in the status and not in any log. If it is empty, a later backup succeeded or the failed one was
  manual.

  kubectl -n {{ $labels.namespace }} get orchestrator NAME -o jsonpath='{.status.backup.error}'

  What to do

  1. Check that the credentials may write below `spec.backup.url`. They come from
     `spec.backup.credentials.credentialsSecret`, or else from `spec.storage.credentialsSecret`. New keys in that Secret
     reach the pods within two minutes.
  2. Check that the pods can reach the endpoint. The chart's NetworkPolicy allows only
     `networkPolicy.objectStorage.ports`.
  3. The operator retries every minute while a backup is due. To take one immediately:

     kubectl -n {{ $labels.namespace }} exec NAME-orchestrator-0 -- /dragnet cluster backup \
       --to "$(kubectl -n {{ $labels.namespace }} get orchestrator NAME -o jsonpath='{.spec.backup.url}')"
DragnetCertificateExpiring: |
  What to look at

  The alert's labels `dir` and `kind` name the certificate. The status has the time at which it expires:

  dragnet status

  What to do

  1. If the operator issued the certificate, renewal has failed for over 8 days. Continue with
     DragnetOperatorDown and DragnetReconcileErrors.
  2. For another certificate of kind `identity`, issue a new one with the same role and name into the same directory. It is
     used within seconds, without a restart, even if the old one has expired.

     dragnet identity show --identity /etc/dragnet/identity
     dragnet identity issue member one --ca my-ca --out /etc/dragnet/identity

  3. For the kind `server`, replace `tls.crt` and `tls.key`, or check why cert-manager does not.
  4. For the kind `ca`, rotate the CA.
  5. If the alert stays, search the program's log for "keeping the previous". The new files may not match each other.
DragnetConsistencyCheckOverdue: |
  What to look at

  Followers log "background job failed" with the cause. A manual check shows it too:

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet cluster check

  What to do

  1. If a check is already running, the member may lack idle CPU time, because checks run at low priority. Raise its CPU
     request.
  2. If the followers restart often, fix that first. The first check starts one interval after the member does.
  3. If a snapshot or the log cannot be read, check the member's volume.
DragnetDarkReadsDiffer: |
  What to look at

  The panel *Comparisons* shows the kinds of differences. The logs of the workers or the proxy have samples, with the hash
  of each key and the lengths of the values.

  What to do

  1. Do not raise the live percentage. If it is above 0 and the candidate is wrong, set it to 0, and run `dragnet hunt rescan`
     for the rulesets that ran meanwhile.
  2. If nearly all keys are missing in one source, compare the key prefixes and the case of the keys.
  3. If values differ, compare the options of the two builds. The comparison is byte for byte, so the order of JSON fields
     matters.
  4. If the current source is Redis and is still written to, build the candidate again from current data.
DragnetDarkReadsSkewed: |
  What to look at

  The panel *Versions served*, or:

  kubectl -n {{ $labels.namespace }} get batchdatasets

  What to do

  1. If one source is behind, check its build and rollout, and whether a version is pinned.
  2. If both are current, build them from the same source with the same key and value options. The versions of equal data
     end in the same digest.
DragnetDatasetKeyLoss: |
  What to look at

  The corpus names the dataset, the served version, and its number of keys before and after.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}

  What to do

  1. If the source was cut short, run `dragnet dataset rollback URL`. Hunts then check the files that were scanned
     meanwhile.
  2. If the loss is intended, confirm it with `dragnet dataset announce URL VERSION`. Hunts then check all files.
DragnetDatasetNotServed: |
  What to look at

  kubectl -n {{ $labels.namespace }} get batchdataset NAME -o yaml      # status.replicas has each server's state and error
  kubectl -n {{ $labels.namespace }} logs {{ $labels.pod }}

  What to do

  1. If there is no version yet, `status.build` shows whether one is being built, or why the build failed.
  2. If the server cannot download the version, check the credentials, the endpoint and the free space on its volume.
  3. If the version fails verification, it stays rejected. Build it again, or pin the previous one with `spec.version`.
  4. To scan without the dataset, remove it from `spec.datasets` of the Corpus.
DragnetDatasetStale: |
  What to look at

  The message of the `Fresh` condition names the cause:

  kubectl -n {{ $labels.namespace }} describe batchdataset {{ $labels.name }}

  What to do

  1. If the source has not changed, check the job that writes it. If it changes less often than it is checked, set a
     longer `spec.maxAge`.
  2. If the build failed, fix the cause in `status.build.error`. It is retried at `status.nextBuildTime`, or at once if you
     change `spec.source.revision`.
  3. If the newest version is in `status.badVersions`, correct the data and build again.
  4. If the dataset is paused or a version is pinned, remove `spec.paused`, `spec.version` or the pin in storage.
DragnetDatasetVersionFails: |
  What to look at

  The alert's `kind` label, and `status.replicas[].error` and `status.rollout` of the BatchDataset.

  What to do

  | kind | action |
  |---|---|
  | `storage` | Check the credentials and endpoint of `spec.versions`. The download is retried automatically. |
  | `verification` | The version is corrupt or incomplete, and is never selected automatically again. Build it again. |
  | `no_space` | Increase `spec.volume.size`. A server needs space for the served version and the next. |
  | `local` | The server's disk is failing. Delete the PVC and the pod. |
DragnetEventsFailing: |
  What to look at

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}

  What to do

  1. If no worker watches the corpus, start a worker for its tenant, or upgrade the workers.
  2. If SQS rejects requests, check the queue's URL, and that the workers may receive and delete its messages.
  3. If look-ups fail, check that the workers can read and list the bucket.
  4. If the repair will take long, set `adaptiveListing: false` in the Corpus, so that `listingInterval` applies.
DragnetEventsMissed: |
  What to look at

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}

  What to do

  1. If the corpus's include or exclude patterns were just changed, do nothing. The files were not new.
  2. Check that the bucket's notifications cover the corpus's whole prefix and every kind of upload, including copies and
     multipart uploads.
  3. For a webhook, check the sender's log, and that its token has not expired.
  4. For SQS, check that the queue has no other consumer and no backlog.
DragnetEventsTokenExpiring: |
  What to look at

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}

  What to do

  1. Create a token with `dragnet token create events --role ingest --tenant {{ $labels.tenant }}`, and give it to the sender.
  2. Wait for the next event, which clears this alert. Then revoke the old token.

  If a Credential manages the token, check instead that it is ready, that its
  `spec.overlap` exceeds 14 days, and that the sender has the current token from its Secret.
DragnetFeedFailing: |
  What to look at

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet feeds show {{ $labels.ruleset }} --tenant {{ $labels.tenant }}

  What to do

  1. If the server cannot be reached, check it, and that NetworkPolicies let the orchestrators reach it.
  2. If authentication fails, the token may have expired. Replace the feed's credentials.
  3. If the branch, tag or path no longer exists, correct the feed's source.
  4. If the credentials cannot be decrypted, restore the key to the keyring, or set them again.
  5. Run `dragnet feeds poll` to try again now.
DragnetFeedUpdateBlocked: |
  What to look at

  The feed's status has the revision and the reason.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet feeds show {{ $labels.ruleset }} --tenant {{ $labels.tenant }}

  What to do

  1. If the revision was rejected, fix the rules at their source. The next good revision is applied automatically.
  2. If it is held, review it. You can accept it as it is, or without the rules
     that matched.
DragnetFilesAbandoned: |
  What to look at

  The receipt shows the last error of each abandoned segment:

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} receipt --exceptions

  `kubectl describe pod` shows whether workers ran out of memory or were evicted repeatedly.

  What to do

  1. Fix the cause. It is usually object storage that denies or throttles requests, or workers with too little memory.
  2. Rescan the files now, for each ruleset in the receipt:

     kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} hunt rescan RULESET --exceptions
DragnetFilesUnanswered: |
  What to look at

  The panel *Files by outcome* shows which outcome it is. The receipt lists each file with its ruleset, corpus and reason:

  kubectl -n {{ $labels.namespace }} exec NAME-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} receipt --exceptions

  What to do

  | outcome | usual cause and fix |
  |---|---|
  | `unreadable` | Wrong credentials, throttling, or objects that are deleted during the scan. At the wall-clock limit: very slow storage, or workers that get almost no CPU. |
  | `timed_out` | A slow rule or a large archive has used up the file's CPU time. Increase the ScanWorker's `spec.fileTimeout`. |
  | `crashed` | See DragnetScannersCrashing. |

  The receipt names a slow rule, which can then be fixed or disabled.

  These fixes apply to later scans. `unreadable` files are retried automatically after an hour, with increasing delays,
  and `too_large` files when the Corpus's `maxFileSize` is raised. To rescan all such files now, run this for each ruleset
  in the receipt:

  kubectl -n {{ $labels.namespace }} exec NAME-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} hunt rescan RULESET --exceptions
DragnetGateHolding: |
  What to look at

  The lines that start with `holding` name the problems.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}
  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet status --tenant {{ $labels.tenant }}

  What to do

  1. If a gating ruleset is missing, paused, retired or does not select the corpus, fix it or `spec.gatingRulesets`.
  2. If it has only disabled or private rules, enable or add a rule.
  3. If a read budget holds its rules, a curator runs `dragnet rules approve RULESET`.
  4. If the corpus is suspended, approve its location again. If its listing failed, fix the error that is shown.
  5. If the job `verdicts` is failing, `dragnet status --jobs` has the error. Check the cluster's object storage.
  6. If no worker is connected, check the ScanWorkers. If files are only slow, look for retries and awaited datasets in
     `dragnet hunt list`, or add workers.
DragnetMemberSilent: |
  What to look at

  The Orchestrator's `status.members` shows each member's role, lag and readiness. Then check the member's pod with
  `kubectl describe pod` and `kubectl logs`.

  What to do

  1. If its node has failed and you know that it stays off, mark it out of service. Kubernetes then releases its volumes
     immediately instead of after 6 minutes or more, and starts the pod elsewhere:
     `kubectl taint nodes NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`. Before the node returns, remove
     the taint with the same command and a trailing `-`.
  2. If the pod is missing or does not start for another reason, fix the problem that its Events show.
  3. If the pod runs but is not ready, get the reason with `kubectl -n {{ $labels.namespace }} port-forward pod/POD 7690` and
     `curl localhost:7690/readyz`. A member that is catching up needs no action; watch its lag.
  4. If the volume is lost or its node is permanently gone (the pod is unschedulable with *volume node affinity*), delete
     the PVC and the pod. The pod returns empty, joins as a new member, copies the state and becomes a voter. The operator
     removes the old member.
DragnetMoveStuck: |
  What to look at

  The tenant's row shows the stage and the error:

  dragnet tenant list

  What to do

  1. If the target cannot read a corpus or reach a dataset, give its workers the same mounts, credentials and datasets as
     the source's. The move then continues by itself.
  2. If a cell is unreachable or cannot use its storage, repair it. Aborting a move also needs both cells.
  3. If the cells' clocks or releases differ, synchronize or upgrade them.
  4. To give up, run `dragnet tenant move {{ $labels.tenant }} --abort`.
DragnetNoLeader: |
  What to look at

  kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.app_kubernetes_io_instance }} -o wide
  kubectl -n {{ $labels.namespace }} get pods -l app.kubernetes.io/component=orchestrator,app.kubernetes.io/instance={{ $labels.app_kubernetes_io_instance }} -o wide
  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet --cluster 127.0.0.1:7601 status

  `status.members` and `dragnet status` show which members respond and why the others are not ready. If fewer than a
  majority are running, go to DragnetQuorumLost.

  What to do

  1. If pods do not start, `kubectl describe pod` shows why. It is usually the image, node capacity, or a volume attached
     to a failed node; for the last, see DragnetMemberSilent.
  2. If pods run but cannot reach each other, check that NetworkPolicies allow port 7601 between them and that the DNS
     names of `{{ $labels.app_kubernetes_io_instance }}-orchestrator-peers` resolve.
  3. If the term keeps rising in the panel *Leader and term*, the disks are too slow for Raft's flushes. See
     DragnetProposalsSlow.
DragnetNoSpareCell: |
  What to look at

  The output has each cell's kind and each tenant's number of files:

  dragnet tenant list

  What to do

  1. Start a new cluster with its own storage and workers, and add it to the site file with `spare: true`. The tenant then
     moves automatically.
  2. To keep the tenant where it is, run `dragnet tenant pin {{ $labels.tenant }} CELL`, or raise `isolate_above_files`.
DragnetNothingScanned: |
  What to look at

  Check the panels *Files by outcome*, *Engine: busy cores* and *Scanner restarts*, and the workers' logs. These commands
  show the backlog per tenant and the failed attempts:

  kubectl -n {{ $labels.namespace }} exec NAME-orchestrator-0 -- /dragnet --cluster 127.0.0.1:7601 status
  kubectl -n {{ $labels.namespace }} get yararulesets
  kubectl -n {{ $labels.namespace }} logs "$(kubectl -n {{ $labels.namespace }} get orchestrator NAME -o jsonpath='{.status.leader}')" | grep 'attempt failed'

  What to do

  1. If workers cannot read the corpus, the leader's log has the object and the error. Check the credentials, the endpoint
     and the NetworkPolicies.
  2. If workers are not connected or keep reconnecting, their logs show the address they try. If there are no workers, see
     DragnetBacklogWithoutWorkers. Paused rulesets do not count towards the backlog.
  3. If engine time keeps rising, one very slow file may be left at the end of a sweep. The ScanWorker's
     `spec.fileTimeout` ends the scan, and the file counts as `timed_out`.
  4. If scanners exit immediately, see DragnetScannersCrashing.
DragnetObjectsDamaged: |
  What to look at

  Each row names an object and its repair:

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet cluster storage

  What to do

  1. Push a lost ruleset again, from the same sources.
  2. Automatic repairs need a worker, a readable corpus and an active ruleset. `dragnet hunt list` says why a hunt waits.
  3. Find what removed the objects, such as a lifecycle rule of the bucket.
DragnetOperatorDown: |
  What to look at

  kubectl -n dragnet-system get pods,lease
  kubectl -n dragnet-system logs -l app.kubernetes.io/component=operator --tail=50

  What to do

  1. If pods are not ready, get the reason with `kubectl -n dragnet-system port-forward pod/POD 8080` and
     `curl localhost:8080/readyz`. Install missing CRDs with `helm upgrade --install dragnet-crds charts/dragnet-crds`. If
     the API server is unreachable and NetworkPolicies are enabled, check `networkPolicy.apiServer`.
  2. If the log has *forbidden* errors, the RBAC Role differs from the chart's. Run `helm upgrade` again.
  3. If you must apply a resource now and the webhook blocks it, run
     `helm upgrade dragnet charts/dragnet -n dragnet-system --reset-then-reuse-values --set webhook.failurePolicy=Ignore`.
  4. If the CRDs are older than the operator, as after a rollback of their chart, upgrade them as in step 1. Then apply your
     manifests again, because a resource that was written meanwhile has lost its newer fields.
DragnetProcessDown: |
  What to look at

  The output of `dragnet up` names its last error. The process's own log is `logs/PROCESS.log` in the data directory.

  journalctl -u dragnet -n 50
  dragnet status

  What to do

  1. Fix that error, such as a full disk. `dragnet up` restarts it within 30 s.
  2. If it hangs, save a diagnostic bundle with `dragnet diagnose`, and restart
     `dragnet up`.
  3. If an orchestrator's directory is damaged, continue with DragnetMemberSilent.
DragnetProposalsSlow: |
  What to look at

  Check the panels *Commit latency* and *Commands per log entry*. Many commands per entry at a steady latency mean that
  the disks are the bottleneck. Then check the volumes' latency in your storage monitoring, and CPU throttling of the
  pods.

  What to do

  1. Use a storage class with fast, durable flushes, such as local SSDs or provisioned IOPS. Do not use a network file
     system.
  2. Raise or remove a CPU limit that causes throttling (`spec.resources`).
  3. One slow follower of three members does not slow the cluster. If the slow member is the leader, transfer leadership:
     `kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet cluster transfer`.
DragnetQuorumLost: |
  What to look at

  First get the reason why `QuorumHealthy` is false:

  kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o jsonpath='{.status.conditions[?(@.type=="QuorumHealthy")].reason}'

  This page is only for `QuorumLost`. For `NoLeader` or `MemberUnhealthy`, do not restore anything and go to
  DragnetNoLeader. `Recovering` means that a restore is in progress.

  Then find out whether the volumes are lost or only their nodes are down:

  kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o yaml     # status.members, conditions, status.backup
  kubectl -n {{ $labels.namespace }} get pods,pvc -l app.kubernetes.io/component=orchestrator,app.kubernetes.io/instance={{ $labels.name }} -o wide

  What to do

  **If the volumes still exist**, as when a node or zone is down, bring a node back or let the pods be scheduled
  elsewhere. The cluster continues as soon as a majority is running. If a node will not return, mark it out of service so
  that Kubernetes releases its volumes:
  `kubectl taint nodes NODE node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`.

  **If a majority of the volumes is lost**, restore a backup as a new cluster. Segments that were scanned after the backup
  are scanned again, so no unscanned file counts as clean.

  1. List the backups; `status.backup.lastUrl` is the newest. Use any running member's pod, or else list `spec.backup.url`
     with your storage provider's tools:

     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-ORDINAL -- /dragnet cluster backups --member 127.0.0.1:7601 \
       --at "$(kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -o jsonpath='{.spec.backup.url}')"

  2. Request the recovery. Nothing is restored without this annotation. A directory URL selects this cluster's newest
     backup in it.

     kubectl -n {{ $labels.namespace }} annotate --overwrite orchestrator {{ $labels.name }} dragnet.dev/recover-from=s3://bucket/prefix/BACKUP

  3. Watch `kubectl -n {{ $labels.namespace }} get orchestrator {{ $labels.name }} -w`. The reason changes from `QuorumLost` to `Recovering` and then
     to `AsExpected`. Recovery starts once the loss has been reported for a minute. `status.recoveredFrom` records the
     request, so that it runs only once.

  4. Rulesets and corpora that were deleted after the backup are active again, without a resource. Compare the lists, and
     remove the ones you no longer want. Rulesets pushed with `dragnet rules push` never had a resource.

     kubectl -n {{ $labels.namespace }} get yararulesets,corpora
     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} rules list
     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} rules retire my-rules
     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} corpus list
     kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-0 -- /dragnet --tenant {{ $labels.namespace }} corpus remove my-files

  5. If the restore logs a warning with `known_until`, check `dragnet token list` and `dragnet approval list` for
     access that was revoked after it.

  If recovery does not start, the reason is `RecoveryFailed`, and nothing has been deleted:

  - *There is no backup*: correct the annotation, or the credentials that the message names. A backup of another cluster
    must be specified by its full URL.
  - *No pod responds*: delete the PVCs of the lost volumes together with their pods. A pod with an empty volume can verify
    the backup.
  - *The cluster has a leader*: the cluster is not lost. Remove the annotation.

  **To recover a second time** from the same URL, remove the annotation (`dragnet.dev/recover-from-`) and set it again.

  **If there is no recent backup but one volume survives**, have its member write a backup, and continue as above with
  that URL. Results that this member had not received yet are missing, and those segments are scanned again.

  kubectl -n {{ $labels.namespace }} exec {{ $labels.name }}-orchestrator-ORDINAL -- /dragnet cluster backup --member 127.0.0.1:7601 --to s3://bucket/rescued

  **If there is no backup and all volumes are lost**, delete the Orchestrator and its volumes, recreate it with
  `bootstrap: {policy: Empty}`, and apply the Corpora and YaraRulesets again. Remove that line afterwards. Old findings
  remain in object storage, but no receipt refers to them.
DragnetReconcileErrors: |
  What to look at

  The operator's log has the resource and the cause. The second command shows which resources are not ready; their
  conditions give the reason.

  kubectl -n dragnet-system logs -l app.kubernetes.io/component=operator --tail=-1 | grep 'reconcile failed'
  kubectl get dragnet -A

  What to do

  1. For `SecretMissing`, `ReferenceNotFound` or `NameTaken`, the condition's message names the field and the remedy.
  2. For `OrchestratorUnreachable`, see DragnetNoLeader, and check that NetworkPolicies let the
     operator reach port 7601.
  3. For `ApiRefused`, the message quotes the API server. The cause is a quota, an admission policy, or an RBAC Role that
     differs from the chart's.
DragnetResourceDegraded: |
  What to look at

  kubectl -n {{ $labels.namespace }} describe {{ $labels.kind }} {{ $labels.name }}

  The `Degraded` condition has a reason and a message that names the field and the
  remedy. The Events below it show what happened when.

  What to do

  Follow the message. These reasons are warnings about a resource that may still be ready:

  - `NoFiles`: a Corpus is empty. Correct `spec.url`, `spec.include` or `spec.exclude`, or add files.
  - `InsufficientMemory`: raise the ScanWorker's memory limit, or lower `spec.cores` or `spec.scannerMemory`.
  - `ReferenceNotFound` on an AlertDestination: correct the name in `spec.filter`, or create that ruleset or corpus.
  - `JobFailing` or `StorageDamaged`: run `kubectl dragnet status --jobs` or `kubectl dragnet cluster storage`.
  - `NoWorkers`: create a ScanWorker, or find out why its pods do not connect.
  - `WorkStalled`: follow DragnetWorkStalled.

  These reasons mean that the spec is not in effect:

  - `PredecessorFound` or `PredecessorRunning`: a new Orchestrator found the data of an earlier one, and waits for you to
    choose how it starts.
  - `RequestRefused`: correct the setting that the cluster's message names.
  - `OrchestratorTooOld`: upgrade the Orchestrator, or remove the setting.
  - `SecretForbidden` on a Credential: an admin of its namespace runs the two commands in the message.

  If the message does not tell you enough, please report that as a bug, with the message and the resource's YAML.
DragnetRuleLeftOut: |
  What to look at

  kubectl -n {{ $labels.namespace }} logs -l app.kubernetes.io/component=scan-worker --tail=-1 | grep 'prefilter false negative'

  The first message names the ruleset, the rule and the file. The second reports the rescan of a ruleset.

  What to do

  1. Wait for the rescan with `dragnet hunt watch RULESET --until-caught-up`. After that, no finding is missing.
  2. Report the rule, and the file if you may share it. See SECURITY.md for private reports.
  3. If other rules may be affected, disable the prefilter until the bug is fixed: set `DRAGNET_NO_PREFILTER=true` in the
     ScanWorker's `spec.pods.env` (the flag is `--no-prefilter`). Workers then run all rules on all files, which is many times
     slower.
  4. After upgrading to a fixed version, delete `proofs/wrong.json` from object storage, so that workers prefilter the
     rule again.
DragnetScannersCrashing: |
  What to look at

  The workers' logs show the file and the signal. `OOMKilled` in `kubectl describe pod` means that the whole pod ran out
  of memory.

  What to do

  1. Check that `spec.scannerMemory` times `spec.cores` fits into `spec.resources.limits.memory`, with room for each
     scanner's rules.
  2. If it is always the same file, keep it for a bug report and exclude it with the Corpus's `spec.exclude`.
  3. If it started with a new ruleset, pause that ruleset (`spec.paused: true`) and examine its largest rules.
DragnetSiteDegraded: |
  What to look at

  dragnet tenant list

  It names the cells that do not respond. The controller's log describes each conflict and storage error.

  What to do

  1. For an unreachable cell, check its members, its addresses in the site file, and the controller's certificate for it.
  2. For an unreadable placement, check the site's storage and the controller's credentials. If `placement.json` is
     corrupt, delete it. A controller rebuilds it from the cells, without the pins.
  3. If two cells use the same storage, or a cell belongs to another site, remove the wrong cell from the site file.
  4. If a joining cluster has a tenant whose name the site already uses, remove that cluster from the site file.
DragnetSnapshotsFailing: |
  What to look at

  Check the member's log with `kubectl -n {{ $labels.namespace }} logs {{ $labels.pod }} | grep -i snapshot`, the panel *Log since the last snapshot*,
  and the free space on its volume (DragnetVolumeFillingUp).

  What to do

  1. If the volume is full, increase `spec.volume.size`. Volumes are expanded in place.
  2. If the disk reports errors, replace the volume: delete the PVC and the pod, one member at a time, and wait until the
     member is a voter again.
  3. If `spec.snapshots.interval` is deliberately longer than 2 hours, disable this alert with `prometheusRule.disabled`.
DragnetStateInconsistent: |
  What to look at

  The first command describes the differences, and the second compares the members' states:

  kubectl -n {{ $labels.namespace }} exec {{ $labels.pod }} -- /dragnet cluster check --member 127.0.0.1:7601
  kubectl -n {{ $labels.namespace }} exec {{ $labels.pod }} -- /dragnet status

  A new snapshot can hide a difference, so also search the member's log for "the state differs from the reference model".

  What to do

  1. Keep that output and a backup (`dragnet cluster backup`), and report the bug with them.
  2. If only this member's state differs, delete its volume and its pod. It rejoins with a copy of the leader's state.
  3. If every member reports differences for a hunt, do not rely on its receipt. `dragnet hunt rescan` replaces its
     results.
DragnetStorageUnavailable: |
  What to look at

  The line `storage` has the error:

  kubectl -n {{ $labels.namespace }} exec {{ $labels.app_kubernetes_io_instance }}-orchestrator-0 -- /dragnet status

  What to do

  1. For a 403 or a timeout, check `spec.storage`, its credentials, and the network path. Work continues by itself.
  2. If the marker is missing, bring the original bucket back, or restore a copy of it.
  3. If the storage is lost for good, follow Replacing lost storage.
DragnetTenantNotActivated: |
  What to look at

  dragnet tenant list

  Check that `dragnet site control` is running, and read its log.

  What to do

  1. Start a controller if none is running. It completes or aborts the move by itself.
  2. A controller needs the leaders of both cells. Restore a cell that has none: see DragnetNoLeader.
  3. Do not delete the target's volumes or storage. After the handoff, they hold the only current copy of the tenant.
DragnetTenantUnavailable: |
  What to look at

  dragnet tenant list

  The controller's log names the step that fails.

  What to do

  1. Bring back every unreachable cell. The controller needs both cells to finish a move, and the other cells to confirm
     the tenants of a restored one.
  2. If the tenant is moving, continue with DragnetTenantNotActivated.
  3. If the tenant is lost, restore a newer backup of its cell. If there is none,
     restore the tenant's previous cell from a backup that was taken before the move. If no backup has the tenant, start
     over with `dragnet tenant reset`.
DragnetVolumeFillingUp: |
  What to look at

  The lines that start with `disk` show what uses the space.

  dragnet status
  kubectl -n {{ $labels.namespace }} get pvc
  kubectl -n {{ $labels.namespace }} get storageclass -o custom-columns=NAME:.metadata.name,GROWS:.allowVolumeExpansion

  What to do

  1. Increase `spec.volume.size` of the Orchestrator or BatchDataset. The operator expands each volume in place if the
     storage class allows it, and otherwise reports `ResizeRefused`.
  2. If an Orchestrator's storage class cannot expand volumes, increase the size and then delete the PVCs and pods one at
     a time. Wait each time until the member is a voter again.
  3. For a BatchDataset, reduce `spec.keep`, the number of versions on each server. The minimum is 2.
  4. If the Raft log is large, run `dragnet cluster snapshot`. If that fails, see
     DragnetSnapshotsFailing.
DragnetWorkStalled: |
  What to look at

  The lines that start with `stalled` name the work and the worker. The hunts show the last error of a retried scan.

  dragnet corpus show {{ $labels.corpus }} --tenant {{ $labels.tenant }}
  dragnet hunt list --tenant {{ $labels.tenant }}
  dragnet status --tenant {{ $labels.tenant }}

  What to do

  1. If no worker is connected, start one, or find out from its log why it does not connect.
  2. If jobs end without a result, fix the error that is shown. For a hung mount or an unreachable bucket, repair the
     storage; the corpus then resumes by itself.
  3. If a worker has the job and nothing happens, read that worker's log, and restart it. Its jobs are granted again.
  4. If no worker has started the work, check in `dragnet hunt list` whether it waits for a dataset or for newer workers.
  5. If the workers are busy with other scans, add workers, or raise the ruleset's priority or the tenant's weight.
  6. If the work is not wanted, pause its ruleset or remove the corpus.
