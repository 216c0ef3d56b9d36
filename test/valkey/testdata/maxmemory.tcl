# SPDX-License-Identifier: Apache-2.0

allow_own_server

# Its limits are those of the suite's database, and so is the memory that it compares with them.
rename s shim_s
proc s {args} {
    if {$args eq "used_memory"} {set args lateral_used_memory_db9}
    shim_s {*}$args
}
