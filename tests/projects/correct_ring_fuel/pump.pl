#!/usr/bin/perl
# Token ring: only the pump with the token may draw from the tank.
use strict;
use warnings;
use IO::Socket::INET;

$| = 1;
my ($pos, $pumps) = @ENV{qw(POSITION PUMPS)};
my $LAPS = 6;

my $listener = IO::Socket::INET->new(LocalPort => 7000, Listen => 5, ReuseAddr => 1)
    or die "listen: $!";
my $next;
sleep 1 until $next = IO::Socket::INET->new('pump' . (($pos + 1) % $pumps) . ':7000');
my $prev = $listener->accept or die "accept: $!";

sub draw {
    my ($litres) = @_;
    open my $fh, '+<', '/tank.dat' or die "tank: $!";
    my %tank = map { /^(\w+)=(\d+)/ } <$fh>;
    select undef, undef, undef, 0.15;
    $tank{litres} -= $litres;
    $tank{withdrawals}++;
    seek $fh, 0, 0;
    print $fh "$_=$tank{$_}\n" for sort keys %tank;
    truncate $fh, tell $fh;
    close $fh or die "tank: $!";
    print "pump$pos drew $litres l, $tank{litres} l remain\n";
}

for my $lap (1 .. $LAPS) {
    unless ($pos == 0 && $lap == 1) {
        defined(my $token = <$prev>) or die "the ring is broken\n";
    }
    draw(10 * ($pos + 1));
    print $next "TOKEN\n" unless $pos == $pumps - 1 && $lap == $LAPS;
}
print "pump$pos shutting down\n";
