# A node that is no Python program. It takes its client's messages from a directory, and appends each under a lock.
FILE=/dados/output.txt
SEPARATOR='########################################################'

write() {
    echo "Container $MEU_ID " >> $FILE
    echo "Mensagem: $1" >> $FILE
    echo "$SEPARATOR" >> $FILE
}

number=0
while true; do
    request=/fila/$MEU_ID.$number
    until [ -s "$request" ]; do sleep 0.05; done
    (flock 9 && write "$(cat "$request")") 9> /fila/lock
    rm "$request"
    number=$((number + 1))
done
