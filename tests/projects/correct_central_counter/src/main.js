const http=require('http'),fs=require('fs/promises');const id=+process.env.ID,sleep=t=>new Promise(r=>setTimeout(r,t));
if(id==0){let busy=false,q=[];http.createServer((req,res)=>{
 if(req.url=='/acquire'){if(busy)q.push(res);else{busy=true;res.end('go')}}
 else{res.end('ok');if(q.length)q.shift().end('go');else busy=false}}).listen(8000)}
else(async()=>{for(;;){try{await new Promise((ok,no)=>{const s=require('net').connect(8000,'coord',()=>{s.end();ok()}).on('error',no)});break}catch{await sleep(200)}}
 for(let k=0;k<4;k++){await sleep(Math.random()*400);await(await fetch('http://coord:8000/acquire')).text();
 let v={count:0};try{v=JSON.parse(await fs.readFile('/shared/counter.json'))}catch{}
 await sleep(50);await fs.writeFile('/shared/counter.json',JSON.stringify({count:v.count+1,by:id},null,2));
 await(await fetch('http://coord:8000/release')).text()}})()
