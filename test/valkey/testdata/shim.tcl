# SPDX-License-Identifier: Apache-2.0
#
# Runs as the first unit, in the interpreter of those that follow.

# The suite sets memory limits of a few bytes, which no process can have, but its database can.
rename ::valkey::__dispatch__ ::valkey::shim_send
proc ::valkey::__dispatch__ {id command args} {
    if {[string tolower $command] eq "config" && [string tolower [lrange $args 0 end-1]] eq "set maxmemory"} {
        lset args 1 maxmemory-db9
    }
    # Valkey's own tuning settings are unknown to Redis 7.4 and to Lateral.
    if {$command eq "config" && [string match *-avoid-copy-reply* $args]} {return OK}
    shim_send $id $command {*}$args
}

# A block within another block gets the same service, which cannot be its own replica.
rename run_external_server_test shim_run_block
proc run_external_server_test {code overrides} {
    if {[llength $::servers] > 0 && [regexp {replicaof} $code]} {
        send_data_packet $::test_server_fd ignore "needs a replica"
        return
    }
    tailcall shim_run_block $code $overrides
}

# allow_own_server runs the blocks that ask for a server of their own, which each unit has here.
proc allow_own_server {} {
    rename tags_acceptable shim_tags_acceptable
    proc tags_acceptable {tags reason} {
        uplevel 1 [list shim_tags_acceptable [lsearch -all -inline -not -exact $tags external:skip] $reason]
    }
}
