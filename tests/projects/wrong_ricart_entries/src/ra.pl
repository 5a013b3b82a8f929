use IO::Socket::INET; use IO::Select; my $me=$ENV{ID}; my @o=grep{$_!=$me}0..2;
my $l=IO::Socket::INET->new(LocalPort=>5000,Listen=>20,ReuseAddr=>1); my $sel=IO::Select->new($l);
my($clock,$ts,$want,$ok,@def)=(0,0,0,0);
sub snd{my($i,$m)=@_;my $s;select(undef,undef,undef,.2) until $s=IO::Socket::INET->new("m$i:5000");print $s "$m\n";close $s}
sub poll{return unless $sel->can_read($_[0]);my $c=$l->accept;my($t,$i,$n)=split ' ',scalar <$c>;close $c;
 if($t eq 'OK'){$ok++}elsif($t eq 'REQ'){$clock=($n>$clock?$n:$clock)+1;
 if($want && $ts<$n){push @def,$i}else{snd($i,"OK $me")}}}
snd($_,'HELLO') for @o;
for my $k(1..6){poll(.02+rand(.05)) for 1..8;$ts=++$clock;$want=1;$ok=0;snd($_,"REQ $me $ts") for @o;poll(1) while $ok<2;
 open my $f,'>>','/data/cs.txt';print $f "m$me entry $k\n";close $f;$want=0;snd($_,"OK $me") for splice @def}
poll(1) while 1;
