const net=require('net'),fs=require('fs');const id=+process.env.ID;
function pass(n){const s=net.connect(7000,'p'+(id+1)%3,()=>s.end(''+n));s.on('error',()=>setTimeout(pass,200,n))}
function turn(n){if(n>18)return;
 fs.promises.appendFile('/logs/turns.csv',`${n},p${id},${Date.now()}\n`);
 setTimeout(pass,150,n+1)}
net.createServer(s=>{let b='';s.on('data',d=>b+=d).on('end',()=>turn(+b))}).listen(7000,()=>{if(!id)turn(1)})
