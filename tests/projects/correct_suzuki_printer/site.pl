#!/usr/bin/perl
# Suzuki-Kasami broadcast algorithm guarding a line printer.
use strict;
use warnings;
use IO::Select;
use IO::Socket::INET;

my ($me, $n) = @ARGV;
my @RN    = (0) x $n;
my $token = $me == 0 ? { LN => [ (0) x $n ], Q => [] } : undef;
my $busy  = 0;

my $server = IO::Socket::INET->new(LocalPort => 5500, Listen => 32, ReuseAddr => 1)
    or die "listen: $!";
my $select = IO::Select->new($server);

# The printer stays open; every line is written at once with syswrite.
open my $printer, '>>', '/spool/printer.out' or die "printer: $!";

sub tell_site {
    my ($site, $text) = @_;
    my $sock;
    sleep 1 until $sock = IO::Socket::INET->new("site$site:5500");
    print $sock "$text\n";
    close $sock;
}

sub offer_token {
    return if $busy || !$token;
    my ($LN, $Q) = @$token{qw(LN Q)};
    for my $site (0 .. $n - 1) {
        push @$Q, $site if $RN[$site] == $LN->[$site] + 1 && !grep { $_ == $site } @$Q;
    }
    return unless @$Q;
    my $to = shift @$Q;
    undef $token;
    tell_site($to, "TOKEN @$LN @$Q");
}

sub serve {
    my ($timeout) = @_;
    $select->can_read($timeout) or return;
    my $conn = $server->accept or return;
    my $line = <$conn> // return;
    my ($type, @arg) = split ' ', $line;
    if ($type eq 'TOKEN') {
        my @LN = splice @arg, 0, $n;
        $token = { LN => \@LN, Q => \@arg };
    }
    else {
        my ($site, $number) = @arg;
        $RN[$site] = $number if $number > $RN[$site];
        offer_token();
    }
}

for my $job (1 .. 4) {
    serve(0.1) for 0 .. 3 + rand 8;

    $busy = 1;
    unless ($token) {
        $RN[$me]++;
        tell_site($_, "REQUEST $me $RN[$me]") for grep { $_ != $me } 0 .. $n - 1;
        serve(undef) until $token;
    }

    warn "site$me: printing job $job\n";
    for my $page (1 .. 3) {
        syswrite $printer, "site$me job $job page $page/3\n" or die "printer: $!";
        select undef, undef, undef, 0.08;
    }

    $token->{LN}[$me] = $RN[$me];
    $busy = 0;
    offer_token();
}
close $printer;
warn "site$me: all jobs printed\n";
serve(undef) while 1;
