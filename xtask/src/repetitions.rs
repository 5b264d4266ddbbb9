//! How often the Rust tests repeat themselves in each tier.

/// What a run of the Rust tests sets and leaves out.
pub struct Repetitions {
    /// The variables that tell seeded tests how many seeds to run.
    pub environment: &'static [(&'static str, &'static str)],
    left_out: &'static [&'static [SlowTest]],
}

/// A slow test of a kind that another test of its program has too.
struct SlowTest {
    /// As in the output: `PACKAGE (TARGET)`.
    program: &'static str,
    name: &'static str,
}

const fn slow(program: &'static str, name: &'static str) -> SlowTest {
    SlowTest { program, name }
}

/// These repeat one check in every order, at every step or with many seeds.
#[rustfmt::skip]
const EXHAUSTIVE_TESTS: &[SlowTest] = &[
    // The model checker still explores Failover.
    slow("hulse-topic (it)", "key_shared_permits_balance_in_every_order"),
    slow("hulse-topic (it)", "shared_permits_balance_in_every_order"),
    // One slow key is still followed, with parallel processing.
    slow("hulse-topic (hulse_topic)", "tests::slow_key::slow_key_affects_only_its_consumer"),
    // An undo and a finish are still killed at every step, and damaged nodes are still tried.
    slow("hulse-takeover (it)", "phases::a_killed_takeover_is_resumed_or_undone"),
    slow("hulse-takeover (it)", "phases::a_killed_hand_back_is_resumed_or_undone"),
    slow("hulse-takeover (it)", "damage::brokers_that_may_skip_missing_ledgers_let_a_takeover_pass_any_of_a_topic"),
    // The bookie still loses its power, with all of its syncs.
    slow("hulse-bookie (it)", "power_cuts::every_sync_is_necessary"),
    // Staged consumers are still simulated, with another autoscaler.
    slow("hulse-client (hulse_client)", "staging::simulation::an_autoscaler_that_follows_the_pods_needed_leaves_no_partition_unserved"),
];

#[rustfmt::skip]
const OTHER_SLOW_TESTS: &[SlowTest] = &[
    // Other models still judge dispatch, and other tests the index of delayed messages.
    slow("hulse-topic (hulse_topic)", "tests::delayed_index::each_message_is_delivered_once_and_on_time"),
    // The simulator still finds and shrinks a failure, which needs repeatable seeds.
    slow("hulse-simulator (it)", "a_seed_gives_the_same_run_with_and_without_a_trace"),
    // The client's model still runs on one cluster.
    slow("hulse (it)", "client::model::switches::every_combination_of_features_keeps_the_promises_between_two_clusters"),
    // Other floods and large responses still test the limits of memory.
    slow("hulse (it)", "hostile::floods::lookups_of_ever_new_topics"),
    slow("hulse (it)", "hostile::floods::consumers"),
    slow("hulse (it)", "hostile::sharing::concurrent_statistics_of_many_partitions_take_little_memory"),
    // Each policy is still set, read and removed by the commands.
    slow("hulse (it)", "process::ordinary_input::every_policy_is_set_as_it_is_printed"),
];

impl Repetitions {
    /// One test of each kind.
    pub const QUICK: Repetitions = Repetitions {
        environment: &[("HULSE_STAGING_SEEDS", "1"), ("HULSE_MODEL_SEEDS", "8..9")],
        left_out: &[EXHAUSTIVE_TESTS, OTHER_SLOW_TESTS],
    };

    /// The short tier's.
    pub const SHORT: Repetitions = Repetitions {
        environment: &[("HULSE_STAGING_SEEDS", "1"), ("HULSE_MODEL_SEEDS", "1..3")],
        left_out: &[EXHAUSTIVE_TESTS],
    };

    /// What `cargo test` runs.
    pub const USUAL: Repetitions = Repetitions {
        environment: &[],
        left_out: &[],
    };

    /// The long tier's.
    pub const LONG: Repetitions = Repetitions {
        environment: &[("HULSE_STAGING_SEEDS", "100")],
        left_out: &[],
    };

    /// The names of the tests that this program must not run.
    pub fn left_out_of(&self, program: &str) -> Vec<&'static str> {
        let all = self.left_out.iter().copied().flatten();
        let tests = all.filter(|test| test.program == program);
        tests.map(|test| test.name).collect()
    }
}
