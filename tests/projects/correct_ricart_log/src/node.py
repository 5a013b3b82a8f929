"""A node that appends to a log, with Ricart-Agrawala."""
import os,socket,threading,time,json,random
ME=int(os.environ['ID']); OTHERS=[i for i in range(3) if i!=ME]
cv=threading.Condition(); clock=0; mine=None; oks=set(); deferred=[]
def send(i,**m):
    while True:
        try:
            with socket.create_connection((f'n{i}',5000)) as s: s.sendall(json.dumps(dict(m,id=ME)).encode()); return
        except OSError: time.sleep(.2)
def serve(s):
    global clock
    while True:
        c,_=s.accept()
        with c: m=json.load(c.makefile())
        reply=False
        with cv:
            if m['t']=='ok': oks.add(m['id']); cv.notify_all()
            else:
                clock=max(clock,m['ts'])+1
                if mine and mine<(m['ts'],m['id']): deferred.append(m['id'])
                else: reply=True
        if reply: send(m['id'],t='ok')
threading.Thread(target=serve,args=(socket.create_server(('',5000)),)).start()
for k in range(5):
    time.sleep(random.uniform(.1,.5))
    with cv: clock+=1; mine=(clock,ME); oks.clear()
    for i in OTHERS: send(i,t='req',ts=mine[0])
    with cv: cv.wait_for(lambda:len(oks)==2)
    with open('/data/log.txt','a') as f: f.write(f'node {ME} turn {k} ts {mine[0]}\n')
    time.sleep(.1)
    with cv: mine=None; d=deferred[:]; deferred.clear()
    for i in d: send(i,t='ok')
threading.Event().wait()
