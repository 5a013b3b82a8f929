# Sends eight messages, each after its node has taken the one before.
for number in 0 1 2 3 4 5 6 7; do
    request=/fila/$MEU_ID.$number
    echo "client $MEU_ID time: $((100000 + number)) - message: $number" > "$request"
    while [ -e "$request" ]; do sleep 0.05; done
done
