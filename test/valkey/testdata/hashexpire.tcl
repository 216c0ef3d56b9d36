# SPDX-License-Identifier: Apache-2.0
#
# Runs after shim.tcl and before the unit hashexpire. Most of its tests read two counters of INFO, which
# Lateral has under other names, and many switch Valkey's background expiry off, which has no switch here.

# A follower hides an expired key at once, but counts it until a heartbeat of the primary allows its removal.
# A node without a peer gets no such time.
proc ::valkey::await_removals {id} {
    if {[string match *connected_slaves:0* [hashexpire_send $id info replication]]} return
    wait_for_condition 6000 10 {
        [hashexpire_send $id dbsize] == [llength [hashexpire_send $id keys *]]
    } else {
        fail "the follower still counts an expired key"
    }
}

rename ::valkey::__dispatch__ ::valkey::hashexpire_send
proc ::valkey::__dispatch__ {id command args} {
    set request [string tolower "$command [lindex $args 0]"]
    if {$request eq "debug set-active-expire"} {return OK}
    if {$request eq "info keyspace"} {await_removals $id}
    set reply [hashexpire_send $id $command {*}$args]
    if {[string tolower $command] ne "info"} {return $reply}
    regexp {lateral_subexpiry:(\d+)} [hashexpire_send $id info stats] -> hashes
    regsub -all {avg_ttl=\d+} $reply "&,keys_with_volatile_items=$hashes" reply
    string map {expired_subkeys: expired_fields:} $reply
}

# So the blocks with a single server can run, though they are marked for a server of the suite's own.
rename tags_acceptable hashexpire_tags_acceptable
proc tags_acceptable {tags reason} {
    if {"hashexpire" in $tags || "hash-ttl-info" in $tags || "hash" in $tags} {
        set tags [lsearch -all -inline -not -regexp $tags {^(external:skip|needs:debug)$}]
    }
    uplevel 1 [list hashexpire_tags_acceptable $tags $reason]
}
