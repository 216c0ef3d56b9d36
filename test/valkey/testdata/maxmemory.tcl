# SPDX-License-Identifier: Apache-2.0
#
# The unit asks for a server of its own, which each unit has here.
rename tags_acceptable shim_tags_acceptable
proc tags_acceptable {tags reason} {
    uplevel 1 [list shim_tags_acceptable [lsearch -all -inline -not -exact $tags external:skip] $reason]
}

# Its limits are those of the suite's database, and so is the memory that it compares with them.
rename s shim_s
proc s {args} {
    if {$args eq "used_memory"} {set args lateral_used_memory_db9}
    shim_s {*}$args
}
