//! All features from which seeds are drawn. They add to a plan in this order, so a later one may change what an earlier one
//! has set.

use super::{
    Draft,
    faults::{disks, executors, hardware, leaders, levels, members, reads, recovery, storms},
    feature::{
        ANYTHING, CATALOG, EXECUTORS, Feature, Group, LEVELS, MEMBERS, MIGRATION, RECOVERY, SLOWS, TAPES,
        USERS,
    },
    options,
    workloads::{
        application, applied_jobs, election, etcd, keys, migration, segments, services, submitted_jobs,
        users, website,
    },
};

/// The features of every seed that must not have faults.
pub(super) const WITHOUT_FAULTS: [&str; 2] = ["keys", "submitted-jobs"];

const fn option(name: &'static str, weights: [u16; 2], add: fn(&mut Draft)) -> Feature {
    Feature::new(Group::Option, name, weights, add)
}

const fn workload(name: &'static str, weights: [u16; 2], add: fn(&mut Draft)) -> Feature {
    Feature::new(Group::Workload, name, weights, add)
}

const fn jobs(name: &'static str, weights: [u16; 2], add: fn(&mut Draft)) -> Feature {
    workload(name, weights, add).has(EXECUTORS).with(&["failovers", "executor-failures"])
}

const fn fault(name: &'static str, weights: [u16; 2], add: fn(&mut Draft)) -> Feature {
    Feature::new(Group::Fault, name, weights, add)
}

/// Faults that need a quorum besides the master that they hit.
const fn failover(name: &'static str, weights: [u16; 2], add: fn(&mut Draft)) -> Feature {
    fault(name, weights, add).masters(3, 5)
}

/// The weights say in how many seeds of a thousand a feature is drawn, on the core level and on the stack level.
#[rustfmt::skip]
pub(super) const FEATURES: &[Feature] = &[
    option("distant-network",     [100, 200], options::distant_network).has(SLOWS),
    option("lossy-network",       [130, 200], options::lossy_network).has(SLOWS),
    option("disorderly-network",  [250, 200], options::disorderly_network),
    option("late-calls",          [150, 100], options::late_calls),
    option("sync-times",          [150, 250], options::sync_times).has(SLOWS),
    option("timeouts",            [130, 300], options::timeouts).has(SLOWS),
    option("fleet-size",          [150, 300], options::fleet_size).has(EXECUTORS),
    option("leases",              [120, 300], options::leases).has(EXECUTORS),
    option("short-leases",        [ 70,  50], options::short_leases).has(EXECUTORS),
    option("cloned-machines",     [ 30,   0], options::cloned_machines).has(EXECUTORS).with(&["stateful-jobs"]),
    option("client-settings",     [150, 300], options::client_settings),
    option("frequent-snapshots",  [100, 250], options::frequent_snapshots),
    option("log-limits",          [150, 250], options::log_limits),
    option("input-batches",       [300, 100], options::input_batches),
    option("read-lease",          [200, 250], options::read_lease),
    option("small-pieces",        [ 60,  30], options::small_pieces),

    workload("keys",              [300, 600], keys::keys),
    workload("sessions",          [ 50,  60], keys::sessions).with(&["client-faults", "frequent-snapshots", "process-faults"]),
    workload("edge-cases",        [ 70, 100], keys::edge_cases),
    workload("large-values",      [ 10,  20], keys::large_values),
    workload("flood",             [  6,   6], keys::flood),
    workload("cold-values",       [ 25,  30], keys::cold_values),
    workload("slow-reads",        [ 22,   0], keys::slow_reads).with(&["failovers"]),
    workload("etcd",              [130, 200], etcd::etcd),
    workload("key-limits",        [ 35,  20], etcd::key_limits).with(&["etcd"]),
    workload("put-batches",       [ 18,  30], etcd::put_batches).masters(3, 7).with(&["failovers"]),
    workload("election",          [ 90, 150], election::election).clients(5),
    workload("migration",         [ 90, 150], migration::migration).clients(5).owns(MIGRATION),
    workload("users",             [ 70, 130], users::users).clients(2).owns(USERS).with(&["sync-times"]),
    workload("timestamps",        [ 80, 200], segments::timestamps).with(&["failovers"]),
    workload("rows",              [ 80, 250], segments::rows).has(CATALOG),
    workload("participants",      [ 90, 200], segments::participants).clients(8).has(CATALOG).with(&["sync-times"]),
    workload("vector-store",      [ 46,  90], segments::vector_store).clients(11).owns(CATALOG).avoids(LEVELS | RECOVERY),
    workload("audited-store",     [ 12,   0], segments::audited_store).clients(11).owns(CATALOG).avoids(LEVELS | RECOVERY),
    workload("application",       [ 60, 100], application::application).clients(5).avoids(LEVELS | TAPES).with(&["application-upgrade", "failovers"]),

    jobs("submitted-jobs",        [200, 600], submitted_jobs::submitted_jobs).with(&["agent-faults", "executor-link-faults"]),
    jobs("resubmitted-jobs",      [ 55,  70], submitted_jobs::resubmitted_jobs).with(&["old-programs", "late-calls"]),
    jobs("wide-job",              [  8,  10], submitted_jobs::wide_job),
    jobs("guessed-ids",           [ 20,  30], submitted_jobs::guessed_ids).with(&[]),
    jobs("any-jobs",              [ 70, 250], applied_jobs::any_jobs),
    jobs("varied-jobs",           [110, 150], applied_jobs::varied_jobs),
    jobs("rollouts",              [ 45,  30], applied_jobs::rollouts),
    jobs("overlapping-updates",   [ 40,   0], applied_jobs::overlapping_updates),
    jobs("ports",                 [ 30,  30], applied_jobs::ports),
    jobs("placement",             [ 30,  10], applied_jobs::placement).with(&["late-calls", "failovers"]),
    jobs("system-jobs",           [ 30,  10], applied_jobs::system_jobs).with(&["drains", "executor-failures", "leaving-agents"]),
    jobs("preemption",            [ 30,  10], applied_jobs::preemption),
    jobs("pipelines",             [ 40,  20], applied_jobs::pipelines).with(&["small-pieces", "executor-failures"]),
    jobs("schedules",             [ 30,  20], applied_jobs::schedules),
    jobs("engines",               [ 30,  10], applied_jobs::engines).with(&["small-pieces", "short-leases", "failovers", "executor-failures"]),
    jobs("steady-service",        [ 30,  10], applied_jobs::steady_service).with(&["drains", "drains", "failovers"]),
    jobs("stateful-jobs",         [130, 120], applied_jobs::stateful_jobs).with(&["executor-restarts", "executor-failures", "drains"]),
    jobs("releases",              [ 90,  90], applied_jobs::releases).with(&["submitted-jobs", "executor-failures", "drains", "pipelines"]),
    jobs("definitions",           [ 50, 100], applied_jobs::definitions).with(&["held-levels"]),
    workload("website",           [140,   0], website::website).owns(EXECUTORS).avoids(SLOWS | LEVELS | RECOVERY),
    workload("disconnected-site", [ 80,   0], website::disconnected_website).owns(EXECUTORS).avoids(SLOWS | LEVELS | RECOVERY),

    workload("watches",           [  0, 450], services::watches).clients(2),
    workload("lock",              [  0, 330], services::lock).clients(3),
    workload("logins",            [  0, 280], services::logins).clients(2),
    workload("external-mode",     [  0, 250], services::external_processes).clients(2),
    workload("steady-migration",  [  0, 250], services::steady_migration).clients(4).owns(MIGRATION),
    workload("feeds",             [  0, 200], services::feeds).clients(1).has(CATALOG),
    workload("job-type",          [  0, 250], services::job_type).has(EXECUTORS),
    workload("task-output",       [  0, 280], services::task_output).clients(1).with(&["submitted-jobs"]),
    workload("locked-work",       [  0, 200], services::locked_work).clients(2),
    workload("library-store",     [  0, 150], segments::library_store).clients(10).owns(CATALOG).avoids(LEVELS | RECOVERY),
    workload("etcd-import",       [  0, 200], services::etcd_import).clients(1),
    workload("tapes",             [  0, 100], services::tapes).clients(1).has(TAPES),
    workload("torn-packets",      [  0, 230], services::torn_packets).clients(1),
    workload("broken-streams",    [  0, 150], services::broken_streams).clients(1),
    workload("tls",               [  0, 200], services::tls).clients(2),
    workload("decaying-files",    [  0,  50], services::decaying_files).masters(3, 5).avoids(LEVELS | MEMBERS),

    fault("members-come-and-go",  [ 50, 120], members::come_and_go).owns(MEMBERS),
    failover("member-churn",      [ 50,  40], members::churn).owns(MEMBERS),
    failover("founder-replaced",  [ 18,  20], members::founder_replaced).owns(MEMBERS),
    failover("missed-replacement",[ 30,  30], members::missed_replacement).owns(MEMBERS),
    failover("unheard-directories",[25,   0], members::unheard_directories).masters(5, 5).owns(MEMBERS),
    failover("missed-removal",    [ 20,   0], members::missed_removal).owns(MEMBERS),
    failover("priorities",        [122,  10], leaders::priorities).owns(MEMBERS),
    failover("lagging-successor", [ 20,  10], leaders::lagging_successor).owns(MEMBERS),
    fault("joining-masters",      [  0, 250], members::joining_masters).clients(1).masters(1, 5).owns(MEMBERS),
    failover("moves",             [  0, 150], members::moves).lasts(5_000).owns(MEMBERS),
    fault("old-programs",         [ 70, 100], levels::old_programs).owns(LEVELS).with(&["rows", "submitted-jobs", "recovery"]),
    fault("next-programs",        [ 30,  40], levels::next_programs).owns(LEVELS),
    fault("upgrades",             [ 60, 130], levels::upgrades).owns(LEVELS),
    fault("held-levels",          [ 30,  30], levels::held_levels).owns(LEVELS),
    fault("application-upgrade",  [  1,   1], application::upgrade).avoids(MEMBERS),
    fault("recovery",             [ 45,  60], recovery::recovery).has(RECOVERY),

    fault("failovers",            [100, 150], leaders::failovers),
    fault("handovers",            [ 45, 100], leaders::handovers),
    failover("short-terms",       [ 25,  10], leaders::short_terms).with(&["small-windows"]),
    failover("failing-followers", [ 25,  10], leaders::failing_followers).with(&["small-windows"]),
    failover("split-votes",       [ 20,   5], leaders::split_votes).masters(5, 5),
    failover("paused-leader",     [ 20,  10], leaders::paused_leader).has(EXECUTORS),
    failover("hot-keys",          [ 25,  10], reads::hot_keys),
    failover("deposed-leaders",   [ 20,  10], reads::deposed_leaders).with(&["read-lease"]),
    failover("first-reads",       [ 12,  10], reads::first_reads),
    failover("lease-promises",    [ 30,  20], reads::read_leases),
    failover("snapshot-transfers",[135,  40], disks::snapshot_transfers).with(&["small-windows"]),
    failover("overtaken-loads",   [ 28,  10], disks::overtaken_loads),
    fault("split-writes",         [ 45,  20], disks::split_writes),
    failover("rotten-log",        [240, 130], disks::rotten_log).avoids(MEMBERS),
    fault("full-disks",           [ 20,  80], disks::full_disks),
    fault("space-alarms",         [ 56,  40], disks::space_alarms).has(EXECUTORS).owns(MEMBERS).with(&["etcd", "upgrades"]),
    failover("differing-states",  [ 45,  20], disks::differing_states),
    fault("executor-failures",    [ 50, 100], executors::failures),
    fault("executor-restarts",    [ 40,   0], executors::restarts).has(EXECUTORS).with(&["submitted-jobs"]),
    fault("drains",               [ 60, 100], executors::drains).has(EXECUTORS).with(&["submitted-jobs"]),
    fault("maintenance",          [ 20,   0], executors::maintenance).has(EXECUTORS).with(&["steady-service", "submitted-jobs", "long-calm"]),
    fault("leaving-agents",       [ 12,  25], executors::leaving).with(&["submitted-jobs"]),
    fault("long-isolation",       [ 10,  20], executors::long_isolation).has(EXECUTORS),
    failover("outdated-orders",   [ 20,  40], executors::outdated_orders).has(EXECUTORS).with(&["resubmitted-jobs"]),
    fault("unheard-registrations",[ 15,  10], executors::unheard_registrations).has(EXECUTORS),

    fault("process-faults",       [100, 150], storms::processes),
    fault("disk-faults",          [ 70, 120], storms::disks),
    fault("disk-damage",          [ 70, 150], storms::damage).masters(3, 7).with(&["process-faults"]),
    fault("partitions",           [100, 150], storms::partitions),
    fault("message-faults",       [ 90, 120], storms::messages),
    fault("clock-faults",         [ 60,  80], storms::clocks),
    fault("executor-link-faults", [ 50, 100], storms::executor_links),
    fault("agent-faults",         [ 50, 100], storms::agents),
    fault("client-faults",        [ 70, 100], storms::clients),
    fault("any-faults",           [ 50, 150], storms::everything),
    fault("fault-points",         [ 80, 200], storms::points),

    // These depend on the speed of the cluster, and on the number of its masters.
    option("short-sessions",      [ 40,  50], options::short_sessions).has(EXECUTORS),
    option("small-windows",       [100, 200], options::small_windows).has(SLOWS),
    option("long-calm",           [ 80,   0], options::long_calm).avoids(SLOWS | MEMBERS).with(&["keys", "any-jobs", "steady-service", "drains", "maintenance"]),

    // Their promises hold for the default settings and for no other faults.
    failover("slow-hardware",     [ 28,   0], hardware::slow_hardware).avoids(ANYTHING),
    failover("hanging-reads",     [ 35,   0], keys::hanging_reads).avoids(ANYTHING),
    failover("lost-timestamps",   [  8,   0], recovery::lost_timestamps).avoids(ANYTHING),
    fault("metastore",            [  0,  40], hardware::metastore).masters(3, 3).avoids(ANYTHING),
    fault("metastore-of-one",     [  0,  30], hardware::metastore).masters(1, 1).avoids(ANYTHING),
    failover("sole-decay",        [  0,  50], services::decaying_files).avoids(ANYTHING),
    fault("all-others-exchanged", [  0,  20], members::all_others_exchanged).masters(3, 3).lasts(6_000).avoids(ANYTHING),
];
