# SPDX-License-Identifier: Apache-2.0
#
# Runs as the first unit, in the interpreter of those that follow. It answers the commands with
# which the suite prepares Valkey's internals, and which Lateral refuses because it has none.

# Thresholds of Valkey's encodings, its snapshot schedule and its checks of payloads. Tests size their data by them.
array set ::shim_settings {
    hash-max-listpack-entries 512  hash-max-listpack-value 64
    zset-max-listpack-entries 128  zset-max-listpack-value 64
    set-max-listpack-entries 128   set-max-listpack-value 64   set-max-intset-entries 512
    list-max-listpack-size -2      list-compress-depth 0
    stream-node-max-entries 100
    save {}                        sanitize-dump-payload yes
}

rename ::valkey::__dispatch__ ::valkey::shim_send
proc ::valkey::__dispatch__ {id command args} {
    if {[string tolower $command] in {config function}} {
        lassign $args verb name value
        # The suite sets limits of a few bytes, which no process can have, but its database can.
        if {[string tolower "$verb $name"] eq "set maxmemory" && [llength $args] == 3} {lset args 1 maxmemory-db9}
        set setting ::shim_settings([string map {ziplist listpack} $name])
        switch -- [string tolower "$command $verb"] {
            "function flush" {return OK}
            "config get" {if {[info exists $setting]} {return [list $name [set $setting]]}}
            "config set" {if {[info exists $setting]} {set $setting $value; return OK}}
        }
    }
    shim_send $id $command {*}$args
}

# The scripting unit runs its tests by FCALL and by EVAL under the same names. A prefix lets
# differences.txt tell them apart.
rename test shim_test
proc test {name args} {
    upvar 1 is_eval by_eval
    if {[info exists by_eval] && !$by_eval} {set name "FCALL: $name"}
    uplevel 1 [list shim_test $name {*}$args]
}
