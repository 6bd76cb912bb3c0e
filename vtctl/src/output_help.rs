//! Descriptions of each command's output, for its `--help`. In the output, `-` stands for an absent value.

pub(crate) const STATUS: &str = "\
Output for a cluster:
  in_sync                 true: every span has all its replicas, and rebalancing has finished
  fully_replicated        true: every span has all its replicas, even if some must move. Any one storage node may be stopped
  bytes_left              estimated size of the spans that rebalancing and repair have yet to copy
  seconds_left            estimated time for that, at the recent rate
  reclaimable_bytes       disk space of spans that have moved to other nodes. `vtctl transfers reclaim` frees it
  keeps_history           true: stored spans do not move to new nodes. See `vtctl transfers --help`
  leader                  the Raft leader. With --json: its id, and leader_addr is its address
  reasons                 why in_sync is not true, and how to fix it
  warnings                other problems, such as a disk that is nearly full
  note                    a problem of the responding node, and how to fix it
  restore                 the backup that the responding node was restored from, and the number of restored spans
  has_quorum              false: there is no Raft quorum. Nothing can be changed, and the other fields may be outdated
  as_of                   when the information about other nodes was last current
  members, live           number of storage nodes, and how many of them are up
  left                    drained nodes that have left the cluster: stop and disable their services
  out_of_sync             nodes that are down or lack spans. With --json: their ids, and out_of_sync_addrs their addresses
  under_replicated_slots  slots with too few in-sync replicas: another failure may lose spans
  unreadable_slots        slots that no in-sync node holds completely: query results lack spans
  lost_slots              slots with spans of which all replicas are lost. See `vtctl discard-lost-spans`
  slots_to_copy           missing slot replicas that must be created
  slots_to_move           slot replicas that must move to another node
  parts_to_repair         corrupt parts of the data that must be fetched from other nodes
  old_partitions          number of partitions that are downsampled or in object storage. `vtctl downsampling` lists them
  oldest_day              oldest partition that is kept in full. Earlier ones are in the trash or deleted
  flags_that_differ       flags that have no effect because the cluster's settings differ. No address: on the responding node
  settings                the cluster settings. See `vtctl settings --help`, also for the next two
  pending_changes         flag changes that need confirmation
  trash                   expired partitions that can be restored
  federation              each URL of the other deployments that a select node queries, and its health. Also for a vtsingle
  cluster                 id of the cluster
  epoch                   number of the current slot placement. It increases with each change and each verification
  version                 number of changes to the cluster state
  term                    Raft term
  node                    the responding node:
    addr, id              its address and id
    in_sync, is_leader    whether it has all its spans, and whether it is the Raft leader
    corrupt_blocks        number of its blocks that cannot be read
    lease_ms              milliseconds for which it may serve queries without renewing its lease
    clock_days_ahead      days by which its clock is ahead of the cluster's date; negative if it is behind
  verification            the last comparison of all replicas:
    round                 its number
    verified_until        it covers the spans received before this time
    added_spans           spans that it copied to a replica that lacked them
    merged_spans          duplicates that it merged
    differing_days        partitions whose replicas still differ
    slots_with_duplicates slots in which spans are stored twice until rebalancing has ended
    progress              the state of the next one, if that is due or running
  outage                  what would happen if the largest node or zone stayed down:
    without               that node or zone
    can_absorb            true: the other nodes could recreate its replicas
    missing_bytes         disk space that the fullest of them lacks for that
    ingestion_seconds     for how long their free space lasts for new spans, if nothing is copied or expires

Output for a vtsingle, followed by that of `vtctl settings`:
  healthy                    true: the disk accepts spans, no data is corrupt, and no background job is failing
  reasons                    why it is not healthy, and how to fix it
  warnings                   other problems, such as a tenant over its quota
  failing_jobs               background jobs whose last step failed. They are retried
  restore                    the backup that it was restored from, and the number of restored spans
  app_version, commit        the release of the vtsingle, and the commit that it was built from
  disk                       the disk that holds the data directory:
    total_bytes, free_bytes  its size and its free space
    data_bytes               space used by spans
    full                     it is nearly full, so spans are rejected

With --json, has_quorum is has_majority, old_partitions is old_days, pending_changes is waiting, trash is bin,
corrupt_blocks is damaged_blocks.";

pub(crate) const VERIFY: &str = "\
Output:
  round                  number of the last finished comparison
  verified_until         when it began. All replicas hold the same spans of those received before, each once
  added_spans            spans that it copied to a replica that lacked them
  merged_spans           duplicates that it merged, counted on each replica
  differing_days         partitions whose replicas still differ
  slots_with_duplicates  slots with spans that are stored twice until rebalancing has moved them
  progress               what the next comparison is doing or waiting for";

pub(crate) const MEMBERS: &str = "\
Output:
  has_quorum    false: there is no Raft quorum, and the list may be outdated
  as_of         when the information about other nodes was last current
  note          a problem of the responding node, and how to fix it
  version       number of changes to the cluster state
  members       one row per storage node:
    addr           its address
    state          active; draining; or down (JSON: away): it was declared lost, and other nodes re-replicate its spans
    live           it responded to the leader within the last two seconds. Without a quorum: to the responding node
    in_sync        it is running and has all its spans
    leader         it is the Raft leader
    stale          set if it missed writes, and serves no queries until it has received them as hints.
                   generation counts how often it was stale; closing means that no hints remain and it is about to be in sync
    slots          number of slots for which it stores new spans
    full           its disk is nearly full, so it rejects spans
    stopped        it announced a shutdown and has not come back
    voter          it votes in Raft elections
    zone           its --cluster.zone. Replicas of a span are placed in different zones
    weight         its --cluster.weight, which determines its share of the slots
    id             random id, assigned when its data directory was created
    incarnation    random id of its store. If this changes, the earlier data is gone
    disk_pressure  its disk is too small for its share of the spans, so other nodes store more

With --json, has_quorum is has_majority, stale is mark, disk_pressure is crowded.";

pub(crate) const SLOTS: &str = "\
Output:
  epoch    number of the current slot placement. It increases with each change and each verification
  version  number of changes to the cluster state
  slots    one row per range of slots:
    slot              the slot numbers
    addrs, replicas   addresses and ids of the nodes that hold their replicas
    under_replicated  the slots have too few in-sync replicas
    history           which nodes hold the spans that were written since the epoch `from`";

pub(crate) const SETTINGS: &str = "\
Output:
  slots                      number of slots
  replication_factor         number of replicas of each span
  retention_seconds          how long spans are kept
  transfer_rate              bytes per second and node for repairs and rebalancing. default: the nodes' flags apply
  today                      date from which the age of spans is counted
  kept_from                  oldest partition that is kept in full. Earlier ones are in the trash or deleted
  trash_period_seconds       how long expired partitions stay in the trash and downsampling can be undone: the longest
                             --retention.trashPeriod of all nodes
  bucket_after_days          age at which partitions move to object storage: the longest --bucket.after
  bucket_local_copy_seconds  how long the disks keep a partition that is read from object storage: the longest
                             --bucket.localCopyPeriod
  lifecycle_blocked          why the trash, downsampling or tiered storage is waiting for the flags of a node
  read_only_before           earlier partitions reject spans. See `vtctl reopen --help`
  closing_paused_until       no partition becomes read-only before this date
  pending_changes            flags that would delete spans or replicas, and need your confirmation
    flag, addrs              the flag, and the nodes that were started with it
    effect, confirm          what it would do, and the command that confirms it
  trash                      expired partitions that are hidden from queries but still on disk
    first_day, last_day      the range of partitions
    spans, bytes             their size on the responding node
    until                    when they are deleted, unless their disk space is needed earlier
    undo                     the command that restores them

With --json, pending_changes is waiting, confirm is accept, trash is bin.";

pub(crate) const TENANTS: &str = "\
Output:
  retention_seconds  the default retention
  note               why the numbers may be incomplete
  tenants            one row per tenant with its own retention or quota:
    tenant_id        AccountID:ProjectID
    retention_days   it keeps today and this many earlier days; - if the default retention applies
    kept_from        its oldest partition that is kept
    spans, bytes     its stored data, counting one replica
    max_bytes        its quota: the disk space that one replica of its spans may use
    at_limit         action at the quota: refuse (reject new spans) or drop_oldest_day
    quota            within; dropping: its oldest partitions were removed; refusing: its new spans are rejected
  trash              a tenant's partitions from first_day to last_day that are hidden from queries
    until            when they are deleted, unless their disk space is needed earlier
    undo             the command that restores them

With --json, trash is bin.";

pub(crate) const TRANSFERS: &str = "\
Output:
  in_sync                 true: every span has all its replicas, and rebalancing has finished
  fully_replicated        true: every span has all its replicas, even if some must move. Any one storage node may be stopped
  bytes_left              estimated size of the spans that rebalancing and repair have yet to copy
  seconds_left            estimated time for that, at the recent rate
  reclaimable_bytes       disk space of spans that have moved to other nodes. `vtctl transfers reclaim` frees it
  keeps_history           true: stored spans do not move to new nodes
  reasons                 why in_sync is not true, and how to fix it
  paused                  no new transfer starts until `vtctl transfers resume`
  slots_left              slot replicas that are not on the right node yet: slots_to_copy plus slots_to_move
  slots_to_copy           missing slot replicas that must be created
  slots_to_move           slot replicas that must move to another node
  slots_waiting           those of slots_left that cannot move yet: writes may still arrive, or no in-sync node has the slot
  under_replicated_slots  slots with too few in-sync replicas: another failure may lose spans
  unreadable_slots        slots that no in-sync node holds completely: query results lack spans
  lost_slots              slots with spans of which all replicas are lost. See `vtctl discard-lost-spans`
  parts_to_repair         corrupt parts of the data that must be fetched from other nodes
  epoch                   number of the current slot placement
  sealed                  spans of this epoch and earlier ones are complete and can be moved
  version                 number of changes to the cluster state
  transfers               one row per running transfer:
    id, slots                its number, and how many slots it copies
    from_addr, from          address and id of the source node
    to_addr, to              address and id of the target node
    leaves_addr, leaves      the node that drops its replica afterwards; - if the number of replicas grows
    first_epoch, last_epoch  the epochs whose spans it copies
    attempt                  how often it was started; 0: not yet";

pub(crate) const RAFT: &str = "\
Output:
  node, is_leader  id of the responding node, and whether it is the leader
  leader, term     id of the leader, and the current term
  has_quorum       a quorum of the voters is reachable
  voters           ids of the voting nodes
  learners         ids of the non-voting nodes
  changing         a membership change is in progress
  last_log         index of the last entry in this node's Raft log
  applied          last entry that this node has applied
  snapshot         last entry in its Raft snapshot
  purged           last entry that it has deleted from its log
  matched          last entry replicated to each node, as far as the leader knows
  ended            why this node no longer takes part in Raft

With --json, has_quorum is has_majority.";

pub(crate) const BUCKET: &str = "\
Output (empty if tiered storage is not configured):
  url, folder   the bucket, and the folder in it that this store writes to
  last_error    the last error, or why the next partition cannot move yet
  warnings      other problems
  after_days    days after its end at which a partition moves to object storage
  days_waiting  partitions on the responding node that are old enough and have not moved yet
  moving        the partition that is being moved
  awaited       ids of the nodes that the move is waiting for
  downsampling  the partition that is being downsampled in object storage
  reopened_before  earlier partitions were reopened, and their new spans are not merged yet
  days          one row per partition in object storage:
    day, spans, bytes  its date, and the size of the copy that queries read
    hidden_bytes       size of its other copy, while both a full and a downsampled one exist
    on_disks           the disks still hold it too
    foreign            it is in another store's folder, where it is never downsampled or deleted
  predecessors  folders of the stores that this one was restored from:
    state              foreign (read-only), taking_over or owned. See `vtctl bucket take-over --help`
    days_to_adopt      partitions in the folder that this store has not added yet

With --json, last_error is trouble, downsampling is thinning.";

pub(crate) const QUERIES: &str = "\
Output, oldest query first:
  id                         for `vtctl queries end`
  tenant, user               the query's tenant, and its user if authentication is on
  client                     address of the client, or of a proxy in front of the node
  seconds                    time since the query arrived
  cpu_seconds, memory_bytes  CPU time that it has used on this node, and memory that it holds now
  waited_in_queue_seconds    time in the queue before it started (--search.maxConcurrentRequests)
  waited_for_thread_seconds  time spent waiting for a query thread
  waited_for_client_seconds  time spent waiting for a client that reads the response slowly
  waited_for_memory_seconds  time spent waiting for memory held by older queries (--search.maxMemory,
                             --storage.maxQueryMemory)
  query                      the query text

With --json, waited_in_queue_seconds is waited_for_place_seconds.";

pub(crate) const BACKUP_LIST: &str = "\
Output, one row per backup, oldest first:
  state       complete; incomplete: running, failed or interrupted; damaged: found so by `vtctl backup verify`
  created     it has all spans that were acknowledged before this time
  size        the files of all storage nodes
  uploaded    the part of them that earlier backups did not have
  deployment  `this`, or the id of another cluster or vtsingle, such as the one that this one was restored from
  nodes       the storage nodes, with their numbers for --storage.restoreNode
  spans       the spans in the backup; replicas count once. --json has them by day
  tiered_days the days that are only in tiered storage, and not in the backup
Below the table are the backups that lack data. A degraded backup lacks data that an earlier one has.";

pub(crate) const SNAPSHOT_CREATE: &str = "\
Output:
  snapshot   name of the snapshot
  backup_id  random id that all snapshots of this backup share
  members    one row per storage node:
    done, error  whether it created its snapshot, and why not
    version      version of the cluster state in its snapshot. It must be the same on all nodes";

pub(crate) const SNAPSHOT_LIST: &str = "\
Output:
  snapshots  one row per name:
    complete              the cluster can be restored from it
    created               when it was created
    members, missing      number of nodes that have it, and the addresses of the others
    versions, backup_ids  cluster state versions and backup ids. With more than one of either, it cannot be restored
  unknown    nodes that returned no list

With --json, created is made.";

pub(crate) const USAGE: &str = "\
Output:
  bytes, share    stored bytes (1 GB is 10^9 bytes), and their share of the total
  spans           number of spans
  query_cpu       CPU time used by queries
  CURRENCY/month  monthly cost, if a price is configured
  disk            a second table: what the disk space is used for

With several tenants, each row names its tenant.
With --json, trash is bin, wal is log, raft is consensus.";

pub(crate) const DOWNSAMPLING: &str = "\
Output, one row per partition, then subtotals and the total:
  kept                 full: it has all its spans; downsampled: it has a sample; in bucket: it is in object storage
  spans                number of spans
  on_disks, in_bucket  bytes on the disks and in object storage
  CURRENCY/month       monthly cost, if prices are configured
  note                 what happens to it next, and until when its downsampling can be undone

With --json, full is whole, downsampled is thinned.";

pub(crate) const DOWNSAMPLING_TRY: &str = "\
Output rows:
  stored              all traces of the partition
  rule NAME           traces that this rule matches
  any rule            traces that at least one rule matches
  over midnight       other traces that cross midnight. They are always kept
  sample of the rest  the sample of the remaining traces
  kept, saved         what would be kept, and what would be deleted";

pub(crate) const MASK_TRY: &str = "\
Output:
  services_read, spans_read  how much was read
  spans_changed              spans that the rules would change
  rules                      each rule with its action and its number of matches (found)
  places                     the matches by rule and attribute, with an example and its trace_id";
