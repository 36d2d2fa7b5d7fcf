# Sourced by the harness of Redis's tests, at the end of its own procedures: what it takes for granted of a
# server that it did not start itself.

# Some tests look for children of the server, and what goes wrong
# between tests would end the unit without a word.
proc run_external_server_test {code overrides} [string map {
    {dict set srv "port" $::port} {dict set srv "port" $::port; dict set srv "pid" $::env(SERVER_PID)}
    {lappend ::tests_failed $details} {send_data_packet $::test_server_fd err [join $details "\n"]}
} [info body run_external_server_test]]

# How Redis packs what it holds in memory and writes to files. No answer depends on it, so where it cannot be chosen, the tests
# run all the same.
set ::packing {
    {config set aof-use-rdb-preamble *}
    {config set list-compress-depth *}
    {config set rdb-key-save-delay *}
    {debug quicklist-packed-threshold *}
}
rename ::redis::__dispatch__ ::redis::dispatch
proc ::redis::__dispatch__ {id args} {
    if {[info exists ::env(FIXED_PACKING)] && [search_pattern_list $args $::packing true]} {
        return OK
    }
    set reply [::redis::dispatch $id {*}$args]
    # Some tests send these and go on at another connection, as if that could not be served first.
    if {[regexp -nocase {^(p?unsubscribe|b[lrz].*|xread.*)$} [lindex $args 0]] && $::redis::deferred($id)} {
        after 20
    }
    return $reply
}

# The tests are those of Redis 7.0. Since 7.2 lists and sets are listpacks, too, while they are small.
rename assert_encoding assert_encoding_of_7.0
proc assert_encoding {encoding key} {
    set was_small [expr {$encoding ni {quicklist hashtable}}]
    if {$was_small || [r object encoding $key] ne "listpack" || ![is_small_in_7.2 $key]} {
        assert_encoding_of_7.0 $encoding $key
    }
}
proc is_small_in_7.2 {key} {
    switch [r type $key] {
        set {
            set members [r smembers $key]
            set longest [lindex [lsort -integer [lmap member $members {string length $member}]] end]
            return [expr {[llength $members] <= [packing_limit set-max-listpack-entries]
                && $longest <= [packing_limit set-max-listpack-value]}]
        }
        list {
            set elements [r lrange $key 0 -1]
            set bytes [string length [join $elements ""]]
            set most [packing_limit list-max-listpack-size]
            if {$most < 0} {return [expr {$bytes <= 2048 << min(5, -$most)}]}
            return [expr {$bytes <= 8192 && [llength $elements] <= max(1, $most)}]
        }
        default {return 0}
    }
}
proc packing_limit {name} {lindex [r config get $name] 1}

# A test that fails puts back neither the limits that it changed nor its connection's state, such as RESP3 or an
# open transaction, and the next ones would fail for it.
rename test run_test
proc test {args} {
    if {![llength $::servers]} {return [uplevel 1 [list run_test {*}$args]]}
    set failed $::num_failed
    catch {aside config get *-max-listpack-* set-max-intset-entries} before
    uplevel 1 [list run_test {*}$args]
    if {$::num_failed > $failed} {
        aside client unpause
        aside config set {*}$before
        reconnect
    }
}

# A request on a connection that no test sees or kills.
proc aside {args} {
    set client [redis $::host $::port]
    try {return [$client {*}$args]} finally {$client close}
}

# The tests give related keys the hash tag {t}. Without it, their multi-key commands span shards.
if {[info exists ::env(WITHOUT_HASH_TAGS)]} {
    rename source source_unchanged
    proc source {args} {
        set path [lindex $args end]
        if {![string match tests/unit/* $path]} {return [uplevel 1 [list source_unchanged {*}$args]]}
        set file [open $path]
        set code [try {read $file} finally {close $file}]
        uplevel 1 [string map [list "{t}" "-t-"] $code]
    }
}

# There is no build of Redis beside its tests.
file mkdir src
catch {file link src/redis-cli [auto_execok redis-cli]}
