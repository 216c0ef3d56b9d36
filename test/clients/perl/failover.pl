# SPDX-License-Identifier: Apache-2.0

# A client of TestClientFailover. The type failoverClient describes its behaviour.
use strict;
use warnings;
use Redis;
use Time::HiRes 'sleep';

my (undef, $key, $password, @sentinels) = @ARGV;
$| = 1;

# Each command stands for one web request, and so gets a new client.
sub client {
    return Redis->new(sentinels => [@sentinels], service => 'shop', password => $password, cnx_timeout => 2, read_timeout => 5);
}

for (my $n = 0; ; $n++) {
    sleep 0.3;
    eval {
        client()->sadd($key, $n);
        print "acked $n\n";
        print client()->sismember($key, $n) ? 'read' : 'lost', " $n\n";
        1;
    } or print 'error ', $@ =~ s/\s+/ /gr, "\n";
}
