# SPDX-License-Identifier: Apache-2.0
#
# Lateral's errors name redis.register_function, as those of Redis do. Valkey has renamed it.
rename ::valkey::__dispatch__ ::valkey::functions_send
proc ::valkey::__dispatch__ {id command args} {
    if {[catch {functions_send $id $command {*}$args} reply]} {
        error [string map {redis.register_function server.register_function} $reply]
    }
    return $reply
}
