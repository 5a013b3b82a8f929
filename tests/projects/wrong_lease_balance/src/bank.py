"""A lock server, and the tellers that raise a balance."""
import os,socket,time,random
if os.environ['ID']=='0':
    s=socket.create_server(('',6000))
    while True:
        c,_=s.accept()
        with c:
            c.settimeout(1)  # a client may have died
            try: c.sendall(b'GRANT'); c.recv(16)
            except OSError: print('lease expired')
for k in range(5):
    time.sleep(random.uniform(.1,.4))
    while True:
        try: c=socket.create_connection(('lock',6000)); break
        except OSError: time.sleep(.2)
    c.recv(16)
    try:
        with open('/data/balance.txt') as f: v=int(f.read() or 0)
    except FileNotFoundError: v=0
    time.sleep(.03)
    with open('/data/balance.txt','w') as f: f.write(f'{v+10}\n')
    try: c.sendall(b'RELEASE')
    except OSError: pass
    c.close()
