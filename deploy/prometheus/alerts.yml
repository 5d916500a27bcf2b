# Alerts on a fanfare cluster. They expect a scrape job named `fanfare` whose `instance` is the node:
# the operator's endpoint answers on loopback only, see docs/deploy.md for how to scrape it. Every metric
# is one of docs/metrics.md (a test compares). `do` says what to do, `section` names a procedure in docs/operations.md.
#
# They work if nodes are scraped every 15 s, and also every minute, which is Prometheus' default: a range
# has at least three scrapes in it, and where nodes are added up, whose numbers are not of one moment, the
# highest of the last two minutes count.
#
# Of several clusters each has its own label `cluster`, on all of its targets. Of one alone it may be missing.
#
# There is no publish probe yet: FanfarePublishPaused is the nearest, and sees only real publishers.
groups:
  - name: fanfare
    rules:
      # The 99th percentile of each node. A node that did nothing has no number, and is
      # one of the fast ones.
      - record: fanfare:p99_seconds
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(fanfare_ack_seconds_bucket[5m])))
        labels: {what: acks}
      - record: fanfare:p99_seconds
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(fanfare_delivery_seconds_bucket[5m])))
        labels: {what: deliveries}
      - record: fanfare:p99_seconds
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(fanfare_log_sync_seconds_bucket[5m])))
        labels: {what: syncs}

      - alert: FanfareNodeDown
        expr: up{job="fanfare"} == 0 unless on (cluster) (count by (cluster) (fanfare_nodes > 0) >= max by (cluster) (fanfare_nodes)) unless on (cluster, job, instance) ALERTS{alertname="FanfareScrapedInVain", alertstate="firing"}
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Two of three nodes serve everything; a second one down stops durable topics."
          do: "Start it, if you can: `systemctl start fanfare`. If its process is there and hangs, end that first: `systemctl kill -s KILL fanfare`. If its machine or disk is lost, start a new node and let it take over: `fanfare cluster replace OLD NEW`. If two are lost at once, `fanfare cluster repair` comes first. If `fanfare cluster status` does not name it, it was removed: take it off the scrape list, and see that all others are on it."
          section: "A node is dead"

      # Once it fires it continues until the node answers, also while another node is down: that one alone is
      # FanfareNodeDown then.
      - alert: FanfareScrapedInVain
        expr: up{job="fanfare"} == 0 and (up{job="fanfare"} and on (cluster) (count by (cluster) (fanfare_nodes > 0) >= max by (cluster) (fanfare_nodes)) or up{job="fanfare"} and on (cluster, job, instance) ALERTS{alertname="FanfareScrapedInVain", alertstate="firing"})
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} does not answer, and belongs to the cluster no more"
          description: "It was removed or replaced: all nodes that the cluster has were up without it."
          do: "Take it off the scrape list of Prometheus, and out of the balancer and the other nodes' `seeds`."
          section: "Removing a node"

      - alert: FanfareNodeNotScraped
        expr: max by (cluster) (fanfare_nodes) > count by (cluster) (up{job="fanfare"})
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the cluster has {{ $value }} nodes, and fewer are scraped"
          description: "What happens on the others is in no alert and in no panel; nor is a shard without a leader."
          do: "See in `fanfare cluster status` that all nodes live, and have Prometheus scrape every one."
          section: "Adding a node"

      - alert: FanfareNodeNotReady
        expr: fanfare_ready == 0 unless fanfare_draining == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} runs and is not ready"
          description: "Its /readyz says why, and so does `fanfare cluster status`: no majority, cut off, or a disk that is full, hangs or is gone."
          do: "Ask it why: `fanfare health` on the node, or `fanfare cluster status`. Do what the section says of that reason; do not restart it."
          section: "A node is not ready"

      - alert: FanfareNodeDrained
        expr: fanfare_draining == 1
        for: 12h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has been drained for half a day"
          description: "It leads nothing and has no clients. Its replicas still count, so nothing is in danger."
          do: "If its work is done, start it again: `systemctl restart fanfare`."
          section: "Draining a node"

      - alert: FanfareMetadataWithoutLeader
        expr: max by (cluster) (fanfare_metadata_reached) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "no node reaches a leader of the metadata"
          description: "Shards that have a leader go on. No node can start, join or leave, and no rule can be set, until a majority of the metadata's voters is back."
          do: "Start the nodes that are down, or mend the network between them. If the disks of most are lost for ever: `fanfare cluster repair metadata`."
          section: "A node is dead"

      # While a node was never scraped nobody here knows what it leads: that is FanfareNodeNotScraped. One whose
      # machine died, and the agent on it, was.
      - alert: FanfareShardWithoutLeader
        expr: max by (cluster) (fanfare_shards) > sum by (cluster) (max_over_time(fanfare_shards_led[2m])) unless on (cluster) max by (cluster) (fanfare_nodes) > count by (cluster) (last_over_time(up{job="fanfare"}[1d]))
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} shards are known, fewer have a leader"
          description: "Topics of a shard without a leader take no messages: two of its replicas are down, or cannot reach each other."
          do: "`fanfare cluster status` names the shards and their nodes: start those that are down. Restart no other node before. If the disks of two of its replicas are lost for ever: `fanfare cluster repair`."
          section: "A node is dead"

      - alert: FanfarePublishPaused
        expr: min_over_time(fanfare_edge_drafts[3m]) > 0 and increase(fanfare_edge_acked_total[3m]) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "publishers of {{ $labels.instance }} wait and nothing is acked"
          description: "Drafts are on their way for minutes without one ack: no leader, a disk that hangs, or a network that is cut."
          do: "`fanfare cluster status`: a shard without a leader, or a node that is not `active`, is the cause."
          section: "Health checks"

      - alert: FanfarePublishRefused
        expr: sum by (cluster, instance) (rate(fanfare_edge_refused_total[5m])) > 0.05 * sum by (cluster, instance) (rate(fanfare_edge_acked_total[5m]) + rate(fanfare_edge_refused_total[5m])) and sum by (cluster, instance) (rate(fanfare_edge_refused_total[5m])) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} drafts a second, more than one of twenty"
          description: "A publisher that asks for the impossible, or want of room: look at the other publish_* metrics."
          do: "Compare `fanfare_publish_refused_total`, `_overloaded_total` and `_storage_full_total`, and ask who publishes there."
          section: "Metrics to watch"

      - alert: FanfarePublishOverloaded
        expr: rate(fanfare_publish_overloaded_total[5m]) + rate(fanfare_edge_overloaded_total[5m]) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is given more than it takes"
          description: "Publishers are told `overloaded`. More nodes, faster disks, or slower publishers."
          do: "Look with `fanfare top` whether one node is slower than the others. If none is, add a node, or slow publishers down."
          section: "Metrics to watch"

      - alert: FanfarePublishUnknown
        expr: rate(fanfare_publish_unknown_total[5m]) + rate(fanfare_edge_unknown_total[5m]) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "results are not learned on {{ $labels.instance }}"
          description: "Publishers ask again with their keys. Elections, a slow disk or a slow network."
          do: "`fanfare top` shows a slow node, `fanfare cluster status` a shard without a leader."
          section: "Metrics to watch"

      - alert: FanfareDiskFull
        expr: fanfare_log_full == 1
        labels: {severity: page}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full"
          description: "Below the reserve nothing is taken. Nothing that was acked is touched."
          do: "Make room on the volume. Delete nothing in the data directory."
          section: "A disk is full"

      - alert: FanfareDiskNearlyFull
        expr: fanfare_log_free_bytes < 3 * fanfare_log_reserve_bytes and fanfare_log_full == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free"
          description: "Messages are refused below log.reserve."
          do: "Find out what fills the volume, and make room or enlarge it."
          section: "A disk is full"

      - alert: FanfareReplicaLags
        expr: fanfare_replica_lag_entries > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a replica lacks {{ $value | humanize }} entries of a shard that {{ $labels.instance }} leads"
          description: "Until it catches up the shard stands on two disks. A node that is down, or a slow disk."
          do: "`fanfare cluster status` shows whose replica it is. Start that node, or look for what slows it: `fanfare top`."
          section: "Health checks"

      - alert: FanfareElections
        expr: sum by (cluster) (increase(fanfare_elections_total[5m])) > max by (cluster) (fanfare_shards)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "leaders are lost again and again: {{ $value | humanize }} in 5 minutes"
          description: "Nobody handed these shards over, as restarts, drains and moves do: a node that stands still, a slow disk, a slow network."
          do: "Look in the logs for nodes that `lead a shard no more`, and at their pauses, syncs and network."
          section: "Metrics to watch"

      - alert: FanfareNodeStandsStill
        expr: increase(fanfare_pause_seconds_sum[5m]) > 15
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} stood still for {{ $value | humanizeDuration }} of the last 5 minutes"
          description: "Its process was stopped, its machine was paused, or it gets too little CPU time. Its shards go to other nodes, its clients wait."
          do: "Look for what else runs on the machine, at the CPU limit of its container, and at the host of a virtual machine. If it goes on, drain the node: `fanfare cluster drain`."
          section: "A node is slow"

      # Slower than the node in the middle; of two, than the other one.
      - alert: FanfareNodeSlow
        expr: fanfare:p99_seconds > 0.1 and fanfare:p99_seconds > on (cluster, what) group_left () 10 * ((min by (cluster, what) (fanfare:p99_seconds) and count by (cluster, what) (fanfare:p99_seconds) == 2) or quantile by (cluster, what) (0.5, fanfare:p99_seconds))
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is ten times slower than the others: {{ $labels.what }} take up to {{ $value | humanizeDuration }}"
          description: "One of a hundred takes as long. A slow disk or network, or too little CPU time."
          do: "Compare the nodes with `fanfare top`. If it does not get better, drain the node: `fanfare cluster drain`."
          section: "A node is slow"

      - alert: FanfareDiskSlow
        expr: fanfare_log_slow == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} syncs much more slowly than the other nodes"
          description: "The node leads nothing that another one can, until it was as quick as the others for a while."
          do: "If FanfareNodeStandsStill says that its process does not run when it should, begin there. Else look for what else uses the volume, and at the disk itself. If it stays so, replace the node."
          section: "A node is slow"

      - alert: FanfareSessionsMultiply
        expr: sum by (cluster) (fanfare_sessions) > 1000 and sum by (cluster) (fanfare_sessions) > 3 * max_over_time(sum by (cluster) (fanfare_sessions)[1h:1m] offset 5m)
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "there are {{ $value | humanize }} sessions, more than three times as many as in the hour before"
          description: "A client that opens new ones without closing the old, or many that came at once."
          do: "`fanfare clients --sort sessions` shows who they are; `fanfare disconnect` ends their sessions."
          section: "A client sends too much traffic"

      - alert: FanfareSessionsNearLimit
        expr: fanfare_sessions > 0.9 * fanfare_sessions_limit
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize }} sessions, near its limit"
          description: "At edge.max_sessions new ones are told `overloaded`. Keep room for those of a node that dies."
          do: "Add a node, or raise `edge.max_sessions` where descriptors and memory allow it."
          section: "Adding a node"

      - alert: FanfareMemoryNearLimit
        expr: fanfare_memory_bytes > 0.85 * fanfare_memory_limit_bytes
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanize1024 }}B of memory, near all that it may"
          description: "Above 90 % it refuses new sessions and publishes, so that the system does not end it."
          do: "Lower `history.budget` and the budgets of `edge`, or give the node more memory."
          section: "Metrics to watch"

      # Also what a node counted before it was scraped for the first time.
      - alert: FanfarePositionsAhead
        expr: increase(fanfare_positions_ahead_total[10m]) > 0 or (fanfare_positions_ahead_total > 0 unless fanfare_positions_ahead_total offset 10m)
        labels: {severity: page}
        annotations:
          summary: "a client of {{ $labels.instance }} has seen what the cluster does not have"
          description: "Data was lost, a copy of a data directory was started, or a client made its cursor up. Before anything else, find out who started what."
          do: "Find out who started what before anything else, and restart nothing."
          section: "Metrics to watch"

      # Also what a node counted before it was scraped for the first time.
      - alert: FanfareNodeCopied
        expr: increase(fanfare_namesakes_total[10m]) > 0 or (fanfare_namesakes_total > 0 unless fanfare_namesakes_total offset 10m)
        labels: {severity: ticket}
        annotations:
          summary: "another process runs under the name of {{ $labels.instance }}, and is refused"
          description: "It stands on a copy of the node's data directory, or its file has the wrong name. It must not take the node's place."
          do: "Find and stop it: a backup drill, a cloned machine, a second unit. Leave {{ $labels.instance }} as it is."
          section: "Metrics to watch"

      - alert: FanfareClockOff
        expr: fanfare_clock_off_milliseconds > 1000
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "the clock of {{ $labels.instance }} is {{ $value | humanize }} ms from those of the other nodes"
          description: "Messages of the shards that it leads are dated wrong, and it takes good tokens for too young or too old. Order and retention do not go by it."
          do: "See that `chronyd`, `systemd-timesyncd` or `ntpd` runs on the machine and reaches its servers."
          section: "Clock skew"

      - alert: FanfareVersionsDiffer
        expr: count by (cluster) (count by (cluster, version) (fanfare_build_info)) > 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "nodes run {{ $value }} versions of fanfare for an hour"
          description: "An upgrade has stopped half way. What the new version brings waits until all nodes run it."
          do: "`fanfare cluster status` shows which version runs where: upgrade the others, or put the old binary back."
          section: "Upgrading"

      - alert: FanfareReplicasLost
        expr: fanfare_replicas_lost > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} have bad data and are made anew"
          description: "The cluster has other copies. If it does not end, or comes back, the disk is failing."
          do: "Wait until `fanfare cluster status` shows all replicas again. If that takes long, or it happens twice, replace the node."
          section: "Checking a data directory"

      - alert: FanfareShardHalted
        expr: fanfare_shards_halted > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.instance }} stand still: their replicas differ"
          description: "No majority has the same state, so nobody knows what is right. An operator must choose."
          do: "`fanfare cluster status` shows the replicas that differ: choose the node that you trust least, and replace it."
          section: "Replicas differ"

      - alert: FanfareReplicasDiverged
        expr: increase(fanfare_replicas_diverged_total[1h]) > 0 or increase(fanfare_replicas_damaged_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a replica had another state than it should, by {{ $labels.instance }}"
          description: "It is made anew by itself, but for while nodes run different releases: then stop the upgrade. Twice on one node is a bad machine, on several nodes a bug."
          do: "During an upgrade put the old binary back. Else look at the memory of the machine that the log names."
          section: "Replicas differ"

      - alert: FanfareSetAside
        expr: fanfare_set_aside_total > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} set {{ $value }} bad files aside since its start"
          description: "They are in the quarantine of its data directory. A disk that does it twice is failing."
          do: "Check the disk. If it happens again, replace the node."
          section: "Checking a data directory"

      - alert: FanfareHistoryNearlyFull
        expr: fanfare_history_shard_bytes > 0.9 * fanfare_history_share_bytes unless increase(fanfare_budget_trims_total[15m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "a shard of {{ $labels.instance }} retains {{ $value | humanize1024 }}B, nine tenths of what it may"
          description: "Beyond its share of history.budget its messages go earlier than their rules say."
          do: "Raise `history.budget` on all nodes, add a node, or have topics keep less: `fanfare topic rules`."
          section: "Metrics to watch"

      - alert: FanfareHistoryOverBudget
        expr: increase(fanfare_budget_trims_total[15m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "history is trimmed early on {{ $labels.instance }}"
          description: "history.budget is used up, so that topics keep less than their rules say: a larger budget on all nodes, or tighter rules."
          do: "Raise `history.budget` on all nodes, add a node, or have topics keep less: `fanfare topic rules`."
          section: "Metrics to watch"

      - alert: FanfareTopicDeleted
        expr: sum by (cluster) (increase(fanfare_topics_deleted_total[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "topics were deleted, with all their messages"
          description: "Their subscribers are told a gap, `epoch_changed`. A topic that is published to again is there again, without its past."
          do: "If nobody you know did it: the log of the nodes says who asked."
          section: "Audit log"

      - alert: FanfareSubscribersSlow
        expr: fanfare_waiting_bytes > 0.9 * fanfare_waiting_budget_bytes
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanize1024 }}B wait for slow subscribers of {{ $labels.instance }}"
          description: "At edge.waiting_bytes each slow one takes its messages a few at a time. Who is behind for longer than messages are kept is told a gap."
          do: "`fanfare sessions` shows who is behind."
          section: "Metrics to watch"

      - alert: FanfareGapsTold
        expr: sum by (cluster) (rate(fanfare_gaps_total[5m])) > 0.2 * sum by (cluster) (rate(fanfare_resumes_total[5m])) and sum by (cluster) (rate(fanfare_resumes_total[5m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "one of five subscribers that come back is told a gap"
          description: "They come back after more than is retained: longer retention, or expected."
          do: "Keep messages for longer (`--retain-age`), if subscribers should be able to stay away for so long."
          section: "Metrics to watch"

      - alert: FanfareSubscribersReattached
        expr: rate(fanfare_digest_mismatches_total[10m]) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "links between {{ $labels.instance }} and leaders fall silent"
          description: "Shards are attached again; nothing is lost. A network that drops, or nodes without CPU."
          do: "Look at the network between the nodes, and in `fanfare top` for one that is slow."
          section: "Metrics to watch"

      - alert: FanfareSnapshotsFail
        expr: increase(fanfare_snapshots_failed_total[30m]) > 3
        labels: {severity: ticket}
        annotations:
          summary: "snapshots fail on {{ $labels.instance }}"
          description: "Until one succeeds the log grows. A snapshot wants room on the volume."
          do: "Its log says why. Make room on the volume."
          section: "A disk is full"

      - alert: FanfareActorRestarts
        expr: increase(fanfare_panics_total[1h]) > 0 or (fanfare_panics_total > 0 unless fanfare_panics_total offset 1h)
        labels: {severity: ticket}
        annotations:
          summary: "a part of {{ $labels.instance }} failed and was replaced"
          description: "A bug: please report what its log says."
          do: "Report what its log says."
          section: "Metrics to watch"

      # Raise or lower the days as yours are renewed: those of `fanfare cluster cert` are valid for five years.
      # A short-lived certificate is only reported in the last third of its lifetime.
      - alert: FanfareCertificateExpires
        expr: fanfare_certificate_left_seconds < 14 * 86400 unless fanfare_certificate_left_seconds >= fanfare_certificate_lifetime_seconds / 3
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} for {{ $labels.port }} expires in {{ $value | humanizeDuration }}"
          description: "Then whoever checks it refuses the node: clients, and for `peer` all other nodes."
          do: "Put a new one in its place: `fanfare cluster cert --cluster CLUSTER NODE --renew --dir DIR`, with the directory that has `ca.key`, makes it, if that made the old one. Nodes read it within a minute."
          section: "Renewing certificates"

      # Nodes fetch the keys every 10 minutes, and every 30 s while that fails.
      - alert: FanfareTokenKeysStale
        expr: fanfare_token_keys_age_seconds > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has not been able to fetch the identity provider's keys for {{ $value | humanizeDuration }}"
          description: "Tokens of new keys get not_ready, and withdrawn keys are still accepted. A node that never had the keys accepts none of the provider's tokens."
          do: "`fanfare cluster status` shows why the fetch fails. Check `auth.jwks_url`, the provider, and the proxy settings."
          section: "Health checks"

      # What expires has its own alert.
      - alert: FanfareNodeRemarks
        expr: fanfare_remarks > on (cluster, job, instance) (count by (cluster, job, instance) (fanfare_certificate_left_seconds < 14 * 86400 unless fanfare_certificate_left_seconds >= fanfare_certificate_lifetime_seconds / 3) or 0 * fanfare_remarks)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has noticed something that you should look at"
          description: "Certificates that others refuse, files that cannot be used, seeds of another cluster, other clients let in than elsewhere, a process that stands still: it serves, and may not after a restart."
          do: "`fanfare cluster status` says what it is, on a line that begins with the node's name."
          section: "Health checks"

      - alert: FanfareLogsLost
        expr: increase(fanfare_logs_lost_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "nobody reads the log of {{ $labels.instance }}"
          description: "The node serves, but what it says is lost: the reader of its stderr has ended or stands still, or its disk is full."
          do: "Make room where the log is written. If its reader has ended, restart the node."
          section: "Metrics to watch"
