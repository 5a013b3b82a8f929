#!/usr/bin/perl
# Assignment 2 - Ricart & Agrawala
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;

$| = 1;
my $id     = $ENV{DONOR};
my @others = grep { $_ != $id } 1 .. 3;
my $TOTAL  = '/mnt/fund/total';

my ($highest, $ticket, $missing, $finished) = (0, 0, 0, 0);
my $state = 'idle';
my (@deferred, %out, %buffer);

my $server = IO::Socket::INET->new(LocalPort => 4242, Listen => 5, ReuseAddr => 1) or die $!;
for my $peer (@others) {
    select undef, undef, undef, 0.1 until $out{$peer} = IO::Socket::INET->new("donor$peer:4242");
}
my $inputs = IO::Select->new(map { scalar $server->accept } @others);

sub post { my ($to, $type) = @_; syswrite $out{$to}, "$type $id $ticket\n" }

sub handle {
    my ($type, $from, $number) = @_;
    if    ($type eq 'OK')  { $missing-- }
    elsif ($type eq 'BYE') { $finished++ }
    else {
        $highest = $number if $number > $highest;
        if ($state eq 'inside' || ($state eq 'waiting' && $ticket < $number)) {
            push @deferred, $from;
        }
        else { post($from, 'OK') }
    }
}

sub poll {
    for my $sock ($inputs->can_read(0.05)) {
        my $chunk;
        unless (sysread $sock, $chunk, 1024) { $inputs->remove($sock); next }
        $buffer{$sock} .= $chunk;
        while ($buffer{$sock} =~ s/^(.*)\n//) {
            my $line = $1;
            handle(split ' ', $line);
        }
    }
}

sub donate {
    open my $in, '<', $TOTAL or die $!;
    my $sum = <$in> + 5 * $id;
    close $in;
    select undef, undef, undef, 0.03;
    open my $new, '>', $TOTAL or die $!;
    print $new "$sum\n";
    close $new;
    print "donor $id (ticket $ticket): the fund has $sum EUR\n";
}

poll() for 1 .. 6 * $id;
for (1 .. 5) {
    ($state, $ticket, $missing) = ('waiting', ++$highest, scalar @others);
    post($_, 'REQ') for @others;
    poll() while $missing;

    $state = 'inside';
    donate();
    $state = 'idle';
    post($_, 'OK') for splice @deferred;

    poll() for 0 .. 15 + rand 15;
}
post($_, 'BYE') for @others;
poll() while $finished < @others;
