#!/usr/bin/perl
# Token ring that hands out consecutive invoice numbers.
# usage: clerk.pl NAME SUCCESSOR [monitor]
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;

use constant { BOOK => 'books/invoices.tsv', PORT => 6200, TOKEN_TIMEOUT => 4 };

my ($name, $successor, $monitor) = @ARGV;
my $todo = 4;

sub note { print STDERR scalar(localtime), " $name: @_\n" }
sub nap  { select undef, undef, undef, shift }

my $server = IO::Socket::INET->new(LocalPort => PORT, Listen => 2, ReuseAddr => 1) or die $!;
my $right;
nap(0.25) until $right = IO::Socket::INET->new(PeerHost => $successor, PeerPort => PORT);
my $left = $server->accept or die $!;

sub write_invoice {
    open my $in, '<', BOOK or die $!;
    my @rows = <$in>;
    close $in;
    my $number = (split /\t/, $rows[-1])[0] + 1;
    nap(0.2);
    open my $out, '>>', BOOK or die $!;
    printf $out "%d\t%s\t%.2f\n", $number, $name, 20 + rand 200;
    close $out;
    note("wrote invoice $number");
}

sub wait_for_token {
    if ($monitor && !IO::Select->new($left)->can_read(TOKEN_TIMEOUT)) {
        note('token lost, creating a new one');
        return;
    }
    sysread $left, my $byte, 1 or die "predecessor is gone\n";
}

wait_for_token() unless $monitor;
while (1) {
    if ($todo > 0) { write_invoice(); $todo-- }
    nap(0.1);
    syswrite $right, 'T';
    wait_for_token();
}
