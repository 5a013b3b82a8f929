groups:
  - name: votesync
    rules:
      - alert: VotesyncDecidesNothing
        expr: absent(votesync_healthy{job="votesync"} == 1)
        for: 30s
        annotations:
          summary: No node can have messages written, so clients wait. /health of each node says why. If a majority is lost for good, see `votesync recover`.
      - alert: VotesyncNodeMissing
        expr: up{job="votesync"} == 0 or votesync_healthy == 0 or votesync_lag_rounds > 1000
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is down, not healthy or cannot keep up. The cluster can lose fewer other nodes until it is back."
      - alert: VotesyncDiskFillsUp
        expr: predict_linear(votesync_free_bytes[6h], 24 * 3600) < 0
        for: 30m
        annotations:
          summary: "The disk with the {{ $labels.disk }} of {{ $labels.instance }} will be full within a day."
      - alert: VotesyncDamageNotRepaired
        expr: votesync_damaged > 0
        for: 10m
        annotations:
          summary: "The {{ $labels.part }} of {{ $labels.instance }} is damaged, and no other node could repair it. See `votesync status`."
      - alert: VotesyncDiskLosesData
        expr: increase(votesync_damage_found_total[1d]) > 0 or increase(votesync_rollbacks_total[1d]) > 0
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk, or a member that was rolled back. Its vote log has the details."
