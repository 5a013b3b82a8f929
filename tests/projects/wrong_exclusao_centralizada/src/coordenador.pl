use strict;
use warnings;
use IO::Socket::INET;
use IO::Select;
$| = 1;
$SIG{PIPE} = 'IGNORE';

# mensagens de 10 bytes: tipo|id|preenchimento (1 REQUEST, 2 GRANT, 3 RELEASE)
my $srv = IO::Socket::INET->new(LocalPort => 8080, Listen => 10, ReuseAddr => 1) or die $!;
my $sel = IO::Select->new($srv);
my (@fila, %conexao);
my $ocupado = 0;

sub concede {
    my $id = shift;
    $ocupado = 1;
    print "GRANT $id\n";
    syswrite $conexao{$id}, "2|$id|000000";
}

while (1) {
    for my $s ($sel->can_read) {
        if ($s == $srv) { $sel->add(scalar $srv->accept); next }
        my $msg;
        unless (sysread $s, $msg, 10) { $sel->remove($s); close $s; next }
        my ($tipo, $id) = split /\|/, $msg;
        $conexao{$id} = $s;
        if ($tipo == 1) {
            print "REQUEST $id\n";
            if ($ocupado) { push @fila, $id } else { concede($id) }
        } elsif ($tipo == 3) {
            print "RELEASE $id\n";
            concede(shift @fila) if @fila;
            $ocupado = 0;
        }
    }
}
