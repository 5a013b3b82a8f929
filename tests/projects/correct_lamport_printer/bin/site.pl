#!/usr/bin/perl
# Lamport's mutual exclusion, one TCP stream per direction (FIFO channels)
use strict;
use warnings;
use IO::Socket::INET;
use IO::Select;
$| = 1;
$SIG{PIPE} = 'IGNORE';

my ($me, $n) = @ARGV;
my @peers = grep { $_ != $me } 1 .. $n;
my $clock = 0;
my (%out, %buf, %queue, %acked, %done);

my $server = IO::Socket::INET->new(LocalPort => 4000, Listen => 8, ReuseAddr => 1) or die $!;
for my $p (@peers) {
    select(undef, undef, undef, 0.2) until $out{$p} = IO::Socket::INET->new("site$p:4000");
}
my $sel = IO::Select->new(map { scalar $server->accept } @peers);

sub post {
    my ($type, @to) = @_;
    $clock++;
    syswrite $out{$_}, "$type $clock $me\n" for @to;
    return $clock;
}

sub pump {
    for my $s ($sel->can_read) {
        my $chunk;
        unless (sysread $s, $chunk, 4096) { $sel->remove($s); next }
        $buf{$s} .= $chunk;
        while ($buf{$s} =~ s/^(\w+) (\d+) (\d+)\n//) {
            my ($type, $ts, $from) = ($1, $2, $3);
            $clock = ($ts > $clock ? $ts : $clock) + 1;
            if    ($type eq 'REQUEST') { $queue{$from} = $ts; post('ACK', $from) }
            elsif ($type eq 'ACK')     { $acked{$from} = 1 }
            elsif ($type eq 'RELEASE') { delete $queue{$from} }
            elsif ($type eq 'DONE')    { $done{$from} = 1 }
        }
    }
}

sub head { (sort { $queue{$a} <=> $queue{$b} or $a <=> $b } keys %queue)[0] }

for my $job (1 .. 3) {
    %acked = ();
    $queue{$me} = post('REQUEST', @peers);
    pump() until keys(%acked) == @peers && head() == $me;

    open my $printer, '>>', 'spool/printer.out' or die $!;
    $printer->autoflush(1);
    print $printer "BEGIN site$me job $job\n";
    select undef, undef, undef, 0.2;
    print $printer "END site$me job $job\n";
    close $printer;

    delete $queue{$me};
    post('RELEASE', @peers);
}
post('DONE', @peers);
pump() until keys(%done) == @peers;
print "site$me finished\n";
