"""A node of Lamport's queue."""
import random
import socket
import sys
import threading
import time

MOI, N = int(sys.argv[1]), int(sys.argv[2])
VOISINS = [i for i in range(1, N + 1) if i != MOI]
PORT = 12345

cond = threading.Condition()
horloge = 0
file_attente = {}
acquittements = set()
canaux = {}


def envoyer(genre, destinataires):
    global horloge
    horloge += 1
    for d in destinataires:
        canaux[d].sendall(f"{genre};{horloge};{MOI}\n".encode())
    return horloge


def recevoir(conn):
    global horloge
    for ligne in conn.makefile():
        genre, h, source = ligne.split(";")
        h, source = int(h), int(source)
        time.sleep(random.uniform(0.05, 0.3))  # latence du reseau
        with cond:
            horloge = max(horloge, h) + 1
            if genre == "REQ":
                file_attente[source] = (h, source)
                envoyer("ACK", [source])
            elif genre == "ACK":
                acquittements.add(source)
            elif genre == "LIB":
                file_attente.pop(source, None)
            cond.notify_all()


def mon_tour():
    premier = min(file_attente.values())[1]
    return premier == MOI and acquittements.issuperset(VOISINS)


def section_critique(tour, estampille):
    with open("registre.txt", "a") as f:
        f.write(f"noeud={MOI};tour={tour};estampille={estampille}\n")
        time.sleep(0.3)


serveur = socket.create_server(("", PORT))
for v in VOISINS:
    while v not in canaux:
        try:
            canaux[v] = socket.create_connection((f"noeud{v}", PORT))
        except OSError:
            time.sleep(0.2)
for _ in VOISINS:
    threading.Thread(target=recevoir, args=(serveur.accept()[0],)).start()

for tour in range(1, 6):
    with cond:
        estampille = envoyer("REQ", VOISINS)
        file_attente[MOI] = (estampille, MOI)
        cond.wait_for(mon_tour)
    section_critique(tour, estampille)
    with cond:
        del file_attente[MOI]
        envoyer("LIB", VOISINS)
    print("tour", tour, "termine")
    time.sleep(2 - time.time() % 2)  # un tour toutes les deux secondes
