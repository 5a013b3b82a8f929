#!/usr/bin/perl
# Cooks sit in a ring. Whoever holds the token adds one recipe.
use strict;
use warnings;
use IO::Socket::INET;

$| = 1;
my ($me, $next, $starts) = @ARGV;
my @dishes = ('Lentil soup', 'Flatbread', 'Fried rice', 'Apple pie');

my $server = IO::Socket::INET->new(LocalPort => 4100, Listen => 2, ReuseAddr => 1) or die "listen: $!";
my ($right, $left);
until ($right = IO::Socket::INET->new(PeerAddr => $next, PeerPort => 4100)) {
    select undef, undef, undef, 0.3;
}
1 until $left = $server->accept;

sub wait_for_token {
    my $line = <$left>;
    die "the ring is broken\n" unless defined $line && $line =~ /^TOKEN (\d+)$/;
    return $1;
}

sub add_recipe {
    my ($number, $dish) = @_;
    open my $book, '>>', '/book/cookbook.md' or die "open: $!";
    $book->autoflush(1);
    print $book "## $number. $dish\n";
    select undef, undef, undef, 0.1;
    printf $book "By %s, ready in %d minutes.\n\n", $me, 15 + int rand 45;
    close $book or die "close: $!";
    print "added recipe $number\n";
}

for my $round (0 .. $#dishes) {
    my $written = ($starts && $round == 0) ? 0 : wait_for_token();
    add_recipe(++$written, $dishes[$round]);
    select undef, undef, undef, 0.25;
    print $right "TOKEN $written\n";
}

# The token ends where it began.
print 'the book has ', wait_for_token(), " recipes\n" if $starts;
$SIG{TERM} = sub { exit 0 };
sleep 60 while 1;
