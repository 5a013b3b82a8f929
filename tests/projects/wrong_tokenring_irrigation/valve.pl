#!/usr/bin/perl
# One pump, four fields. A token goes round over UDP and says who may water.
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;
use POSIX qw(strftime);
use Socket qw(inet_aton pack_sockaddr_in);

use constant { PORT => 5400, ROUNDS => 5, ACK_WAIT => 0.6, LOG => '/var/log/farm/watering.log' };

$| = 1;
$SIG{TERM} = sub { exit 0 };
my $field = $ENV{FIELD};

my $inbox  = IO::Socket::INET->new(Proto => 'udp', LocalPort => PORT) or die "socket: $!";
my $outbox = IO::Socket::INET->new(Proto => 'udp')                    or die "socket: $!";
my $acks   = IO::Select->new($outbox);

sub nap { select undef, undef, undef, shift }

my $ip;
nap(0.3) until $ip = inet_aton($ENV{NEXT});
my $next = pack_sockaddr_in(PORT, $ip);

sub take_token {
    while (1) {
        my $from = recv($inbox, my $message, 64, 0) or next;
        next unless $message eq 'TOKEN';
        send($inbox, 'ACK', 0, $from);
        return;
    }
}

sub pass_token {
    while (1) {
        send($outbox, 'TOKEN', 0, $next);
        next unless $acks->can_read(ACK_WAIT);
        recv($outbox, my $answer, 64, 0);
        return if $answer eq 'ACK';
    }
}

sub note {
    open my $log, '>>', LOG or die "open: $!";
    print $log strftime('%H:%M:%S', localtime), " field$field @_\n";
    close $log;
}

my $round = 0;
take_token() unless $field == 1;
while (1) {
    if ($round < ROUNDS) {
        $round++;
        note("OPEN round=$round");
        nap(0.2);
        note("CLOSE round=$round litres=" . (20 + int rand 30));
        print "watered, round $round\n";
    }
    nap(0.1);
    pass_token();
    take_token();
}
