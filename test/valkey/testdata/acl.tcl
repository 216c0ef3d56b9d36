# SPDX-License-Identifier: Apache-2.0
#
# The ACL units spare an external server, as they change its users. Here they run all the same, and a block that
# has lines for a redis.conf gets a service of its own.

set ::shim_services 0

proc shim_start_service {overrides} {
    set dir $::env(SHIM_DIR)/[incr ::shim_services]
    file mkdir $dir
    set file [open $dir.conf w]
    foreach {name value} [concat $overrides port $::port] {puts $file "$name $value"}
    close $file
    set pid [exec timeout 500 $::env(SHIM_PROGRAM) run $dir.conf --runtime-dir $dir --dir $dir >& $dir.log &]
    wait_for_condition 600 100 {![catch {close [socket $::host $::port]}]} else {error [exec cat $dir.log]}
    return $pid
}

proc start_server {options code} {
    if {![dict exists $options overrides]} {
        return [run_external_server_test $code {}]
    }
    set common $::port
    # The suite's own search gives two units that run at once the same port.
    set probe [socket -server {} -myaddr $::host 0]
    set ::port [lindex [fconfigure $probe -sockname] 2]
    close $probe
    set pid [shim_start_service [dict get $options overrides]]
    if {[catch {run_external_server_test $code {}} failure]} {
        error "$failure\n[exec cat $::env(SHIM_DIR)/$::shim_services.log]"
    }
    exec kill $pid
    wait_for_condition 600 100 {![is_alive $pid]} else {error "the service does not stop"}
    set ::port $common
}
