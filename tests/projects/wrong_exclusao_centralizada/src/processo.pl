use strict;
use warnings;
use IO::Socket::INET;

my ($id, $r) = @ARGV;
sub dorme { select undef, undef, undef, shift }

my $s;
dorme(0.2) until $s = IO::Socket::INET->new('coordenador:8080');

for my $i (1 .. $r) {
    syswrite $s, "1|$id|000000";
    sysread($s, my $resposta, 10) or die "coordenador caiu\n";

    open my $arq, '>>', '/resultado.txt' or die $!;
    my ($seg, $min, $hora) = localtime;
    printf $arq "%d %02d:%02d:%02d (%d/%d)\n", $id, $hora, $min, $seg, $i, $r;
    dorme(0.4);
    close $arq;

    syswrite $s, "3|$id|000000";
    dorme(rand 0.3);
}
