"""Send 50 messages to one node. Usage: client.py ID HOST PORT [stay]"""

import random
import sys
import time

import net

client_id, host, port = sys.argv[1:4]
connection = net.connect(host, int(port))
for number in range(50):
    timestamp = time.time_ns() // 1000
    text = f"client {client_id} time: {timestamp} - message: {number}"
    print(text, net.exchange(connection, {"time": timestamp, "text": text}))
    time.sleep(random.uniform(0.1, 0.5))

while "stay" in sys.argv[4:]:
    time.sleep(60)
connection.close()
