#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <netdb.h>
#include <arpa/inet.h>
int main(){int id=atoi(getenv("ID")),s=socket(AF_INET,SOCK_STREAM,0),o,t=0;struct sockaddr_in a={AF_INET,htons(7000)};
bind(s,(void*)&a,sizeof a);listen(s,4);char h[8];sprintf(h,"r%d",(id+1)%4);
for(;;){struct addrinfo q={.ai_family=AF_INET,.ai_socktype=SOCK_STREAM},*r;o=socket(AF_INET,SOCK_STREAM,0);
if(!getaddrinfo(h,"7000",&q,&r)&&!connect(o,r->ai_addr,r->ai_addrlen))break;close(o);usleep(200000);}
int in=accept(s,0,0);FILE*f=fopen("/out/ring.log","a");
for(int k=0;k<4;k++){if(id||k)if(recv(in,&t,4,MSG_WAITALL)!=4)return 1;
fprintf(f,"%d: process %d\n",++t,id);fflush(f);usleep(100000);write(o,&t,4);}
if(!id)recv(in,&t,4,MSG_WAITALL);fclose(f);}
