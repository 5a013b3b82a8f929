use strict;
use warnings;
use IO::Socket::INET;
$| = 1;

my ($id, $proximo) = @ENV{qw(ID PROXIMO)};
my $VOLTAS = 3;
my $srv = IO::Socket::INET->new(LocalPort => 6000, Listen => 5, ReuseAddr => 1) or die $!;

sub passa_token {
    my $s;
    select(undef, undef, undef, 0.2) until $s = IO::Socket::INET->new("$proximo:6000");
    print $s "TOKEN\n";
    close $s;
}

sub espera_token {
    while (1) {
        my $c = $srv->accept or next;
        my $msg = <$c> // '';
        close $c;
        return if $msg eq "TOKEN\n";
    }
}

sub regiao_critica {
    my $volta = shift;
    open my $f, '>>', 'saida.txt' or die $!;
    print $f "Processo $id escreveu na volta $volta\n";
    close $f;
}

# o processo 0 comeca com o token e o recolhe no final
for my $volta (1 .. $VOLTAS) {
    espera_token() if $id != 0;
    print "[$id] com o token\n";
    regiao_critica($volta);
    passa_token();
    espera_token() if $id == 0;
}
print "[$id] fim\n";
