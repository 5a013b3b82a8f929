#!/usr/bin/env bash
# Appends each line of standard input to a votesync cluster, exactly once. It needs jq and openssl.
#
#     votesync access > log.votesync
#     seq 100 | bash client.sh log.votesync

access=$(jq -e . "$1") || exit 1
read -ra nodes < <(jq -r '[.nodes[], .nodes_in_containers[]?] | join(" ")' <<<"$access")
authority=$(jq -r '.authority // empty' <<<"$access")
token=$(jq .token <<<"$access")
session="bash-$(date +%s)-$$-$RANDOM"
seq=0
next_node=0

# A write to a closed connection has to fail instead of ending the script.
trap '' PIPE

# Open the next node, for requests on file descriptor 3 and replies on 4.
connect_to_next_node() {
  local node=${nodes[next_node]}
  next_node=$(((next_node + 1) % ${#nodes[@]}))
  exec 3>&- 4>&-
  if [[ $authority ]]; then
    if [[ $tls_PID ]]; then kill "$tls_PID" && wait "$tls_PID"; fi
    # Each node's certificate has the name "votesync", whatever its address is.
    coproc tls {
      exec openssl s_client -quiet -connect "$node" -CAfile <(echo "$authority") -no-CApath -no-CAstore \
        -verify_hostname votesync -verify_return_error
    }
    exec 3>&"${tls[1]}" 4<&"${tls[0]}"
  else
    exec 3<>"/dev/tcp/${node%:*}/${node##*:}" 4<&3
  fi
}
trap '[[ $tls_PID ]] && kill "$tls_PID"' EXIT

# Send a request, and put the answer into $reply. Fail if it has to be sent again.
send_request() {
  reply=
  echo "$1" >&3 || return 1
  read -r -t 10 reply <&4 || return 1
  [[ $reply != *'"retry":true'* ]]
}

while IFS= read -r text || [[ $text ]]; do
  text=${text%$'\r'}
  text=${text//\\/\\\\}
  text=${text//\"/\\\"}
  text=${text//$'\t'/\\t}
  seq=$((seq + 1))
  printf -v request '{"op":"append","token":%s,"session":"%s","seq":%d,"time":%d000000,"message":"%s"}' \
    "$token" "$session" "$seq" "$(date +%s)" "$text"

  # The number stays the same, so the cluster writes the message once however often it arrives.
  deadline=$((SECONDS + ${TIMEOUT:-30}))
  until send_request "$request" || ((SECONDS > deadline)); do
    sleep 0.1
    connect_to_next_node
  done 2>/dev/null

  if [[ $reply != '{"ok":true'* ]]; then
    echo "message $seq was not acknowledged: ${reply:-no node answers, or the access file is outdated}" >&2
    exit 1
  fi
done
