//! `# Memory`: the allocator, the process, the data, and what each may take of what there is.

use super::{Facts, Field, field, zeros};
use crate::node_commands::memory::{Usage, difference, ratio};
use crate::node_commands::process;
use crate::read::refusal;
use talus_base::config::Live;
use talus_base::config::value::Value;
use talus_commands::scripting;

pub(super) fn fields(facts: &Facts<'_>) -> Vec<Field> {
    let usage = Usage::of(facts.server);
    let mut fields = used(&usage);
    fields.extend(machine(process::machine_bytes()));
    fields.extend(scripts(facts));
    let data_bytes_max = facts.server.config.now().storage.data_bytes_max.0;
    fields.extend([
        field("data_bytes", facts.server.shards.load().stats().data_bytes()),
        field("maxmemory", data_bytes_max),
        field("maxmemory_human", human(data_bytes_max)),
        field("maxmemory_policy", facts.server.config.now().storage.eviction_policy.text()),
    ]);
    fields.extend(fragmentation(&usage));
    fields.extend(zeros([
        "mem_not_counted_for_evict",
        "mem_replication_backlog",
        "mem_total_replication_buffers",
        "mem_clients_slaves",
    ]));
    fields.push(field("mem_clients_normal", usage.clients));
    fields.extend(zeros(["mem_cluster_links", "mem_aof_buffer"]));
    fields.push(field("mem_allocator", "jemalloc"));
    fields.push(field("mem_overhead_db_hashtable_rehashing", 0));
    fields.push(field("active_defrag_running", 0));
    let replicas = facts.server.shards.load().replicas();
    let to_free: u64 = replicas.iter().map(|it| it.current.load().values_to_free()).sum();
    fields.push(field("lazyfree_pending_objects", to_free));
    facts.server.update_counters();
    let freed = &facts.server.telemetry.counters.values_freed_lazily;
    fields.push(field("lazyfreed_objects", freed.since_reset()));
    fields.extend(budget(&facts.server.config));
    fields
}

fn used(usage: &Usage) -> Vec<Field> {
    let Usage { allocator, rss, peak, .. } = *usage;
    vec![
        field("used_memory", allocator.allocated),
        field("used_memory_human", human(allocator.allocated)),
        field("used_memory_rss", rss),
        field("used_memory_rss_human", human(rss)),
        field("used_memory_peak", peak),
        field("used_memory_peak_human", human(peak)),
        field("used_memory_peak_perc", percent(usage.peak_percent())),
        field("used_memory_overhead", usage.overhead()),
        field("used_memory_startup", usage.startup),
        field("used_memory_dataset", usage.dataset),
        field("used_memory_dataset_perc", percent(usage.dataset_percent())),
        field("allocator_allocated", allocator.allocated),
        field("allocator_active", allocator.active),
        field("allocator_resident", allocator.resident),
        field("allocator_muzzy", crate::node_commands::memory::muzzy_bytes()),
    ]
}

/// What this process may have, who says so, and how it is divided. The rest is for the program, for
/// writing and compacting files, and for what the system keeps of them.
fn budget(config: &Live) -> [Field; 6] {
    let (settings, memory) = (config.config(), config.memory());
    [
        field("memory_limit", memory.map_or(0, |memory| memory.bytes)),
        field("memory_limit_source", memory.map_or("unknown", |memory| memory.source.as_str())),
        field("memory_for_data", config.data_bytes()),
        field("memory_for_log", settings.raft.log_cache_bytes.0),
        field("memory_for_clients", config.clients_bytes_max()),
        field("memory_for_waiting_writes", settings.limits.pending_bytes_max.0),
    ]
}

fn machine(bytes: u64) -> [Field; 2] {
    [field("total_system_memory", bytes), field("total_system_memory_human", human(bytes))]
}

/// Lua itself holds nothing between two scripts.
fn scripts(facts: &Facts<'_>) -> Vec<Field> {
    let store = facts.replica.current.load();
    let usage = scripting::Usage::of(&store.view(0, 0));
    let kept = crate::damage::guard(&store, || usage.map_err(refusal)).unwrap_or_default();
    let mut fields = Vec::new();
    for (name, value, is_size) in [
        ("used_memory_lua", 0, true),
        ("used_memory_vm_eval", 0, false),
        ("used_memory_scripts_eval", kept.script_bytes, false),
        ("number_of_cached_scripts", kept.scripts, false),
        ("number_of_functions", kept.functions, false),
        ("number_of_libraries", kept.libraries, false),
        ("used_memory_vm_functions", 0, false),
        ("used_memory_vm_total", 0, true),
        ("used_memory_functions", kept.library_bytes, false),
        ("used_memory_scripts", kept.script_bytes + kept.library_bytes, true),
    ] {
        fields.push(field(name, value));
        if is_size {
            fields.push(field(format!("{name}_human"), human(value as u64)));
        }
    }
    fields
}

fn fragmentation(usage: &Usage) -> [Field; 8] {
    let Usage { allocator, rss, .. } = *usage;
    let pair = |ratio_name: &'static str, bytes_name: &'static str, a: u64, b: u64| {
        [field(ratio_name, format_args!("{:.2}", ratio(a, b))), field(bytes_name, difference(a, b))]
    };
    let allocated = allocator.allocated;
    let [a, b] = pair("allocator_frag_ratio", "allocator_frag_bytes", allocator.active, allocated);
    let [c, d] =
        pair("allocator_rss_ratio", "allocator_rss_bytes", allocator.resident, allocator.active);
    let [e, f] = pair("rss_overhead_ratio", "rss_overhead_bytes", rss, allocator.resident);
    let [g, h] = pair("mem_fragmentation_ratio", "mem_fragmentation_bytes", rss, allocated);
    [a, b, c, d, e, f, g, h]
}

fn percent(value: f64) -> String {
    format!("{value:.2}%")
}

/// Bytes as Redis shows them to people.
fn human(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["K", "M", "G", "T", "P"];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let mut scaled = bytes as f64 / 1024.0;
    for unit in UNITS {
        if scaled < 1024.0 || unit == "P" {
            return format!("{scaled:.2}{unit}");
        }
        scaled /= 1024.0;
    }
    format!("{bytes}B")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_commands::info::tests::lines;
    use crate::node_commands::memory::Allocator;

    #[test]
    fn sizes_for_people() {
        let shown = [0, 1023, 1024, 1_572_864, 5 << 30, u64::MAX].map(human);
        assert_eq!(shown, ["0B", "1023B", "1.00K", "1.50M", "5.00G", "16384.00P"]);
    }

    #[test]
    fn fragmentation_may_be_negative() {
        let allocator = Allocator { allocated: 200, active: 400, resident: 600 };
        let usage = Usage { allocator, rss: 100, ..Usage::default() };
        let lines = lines(&fragmentation(&usage));
        assert_eq!(lines[..2], ["allocator_frag_ratio:2.00", "allocator_frag_bytes:200"]);
        assert_eq!(lines[6..], ["mem_fragmentation_ratio:0.50", "mem_fragmentation_bytes:-100"]);
    }
}
