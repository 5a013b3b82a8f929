"""A dome appends its observations to the shared file, each within the lock."""

import csv
import random
import sys
import threading
import time
from datetime import datetime

from maekawa import Maekawa

TARGETS = ["M31", "M42", "M45", "M51", "M57", "M81", "M104"]

me = int(sys.argv[1])
mutex = Maekawa(me)
for target in TARGETS:
    time.sleep(random.uniform(0.5, 1.2))
    with mutex, open("results/observations.csv", "a", newline="") as file:
        writer = csv.writer(file)
        if file.tell() == 0:
            writer.writerow(["time", "dome", "target", "seeing"])
        writer.writerow([datetime.now().isoformat(timespec="milliseconds"), me, target, round(random.uniform(0.5, 2.5), 2)])
    print("observed", target)

# Keep voting for the other domes.
print("finished")
threading.Event().wait()
