#!/usr/bin/env bash
# Appends each line of standard input to a votesync cluster, exactly once.
#
#     seq 100 | bash client.sh 127.0.0.1:5000 127.0.0.1:5001

nodes=("$@")
session="bash-$(date +%s)-$$-$RANDOM"
seq=0
next_node=0

# A write to a closed connection has to fail instead of ending the script.
trap '' PIPE

# Open the next node as file descriptor 3.
connect_to_next_node() {
  local node=${nodes[next_node]}
  next_node=$(((next_node + 1) % ${#nodes[@]}))
  exec 3>&-
  exec 3<>"/dev/tcp/${node%:*}/${node##*:}"
}

# Send a request, and put the answer into $reply. Fail if it has to be sent again.
send_request() {
  echo "$1" >&3 || return 1
  read -r -t 10 reply <&3 || return 1
  [[ $reply != *'"retry":true'* ]]
}

while IFS= read -r text || [[ $text ]]; do
  text=${text//\\/\\\\}
  text=${text//\"/\\\"}
  text=${text//$'\t'/\\t}
  seq=$((seq + 1))
  printf -v request '{"op":"append","session":"%s","seq":%d,"time":%d000000,"message":"%s"}' \
    "$session" "$seq" "$(date +%s)" "$text"

  # The number stays the same, so the cluster writes the message once however often it arrives.
  until send_request "$request"; do
    sleep 0.1
    connect_to_next_node
  done 2>/dev/null

  if [[ $reply != '{"ok":true'* ]]; then
    echo "$reply" >&2
    exit 1
  fi
done
