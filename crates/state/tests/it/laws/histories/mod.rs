//! Laws that hold after every step of a random history, also with damaged updates, tiny limits,
//! wild clocks and counters near their maximum. In the end all processes exchange their tables, and
//! must agree.
//!
//! ```text
//! HEADCOUNT_TEST_RUNS=200000 cargo test --release -p headcount-state --test it histories
//! ```
//! A failure prints its seed and the whole history.

mod calm;
mod history;
mod invariants;
mod regime;

use history::History;
use regime::Regime;

/// Runs one history. Returns whether its processes had to agree in the end.
fn run(seed: u64, regime: Regime, narrate: bool) -> Result<bool, String> {
    let mut history = History::new(seed, regime, narrate);
    history.run()?;
    history.converge()
}

fn check(regime: Regime) {
    let seeds = headcount_tiers::seeds(0..500, 10_000);
    let histories = seeds.end - seeds.start;
    let mut agreed = 0;
    for seed in seeds {
        let result = run(seed, regime, false);
        agreed += u64::from(result.unwrap_or_else(|error| {
            _ = run(seed, regime, true);
            panic!("{regime:?}, seed {seed}, {error}");
        }));
    }
    eprintln!("{regime:?}: {histories} histories, {agreed} with agreement in the end");
    assert!(agreed > histories / 2, "only {agreed} of {histories} histories had to agree");
}

#[test]
fn tables_keep_the_laws_and_agree() {
    check(Regime::Ordinary);
}

#[test]
fn tables_with_tiny_limits_keep_the_laws_and_agree() {
    check(Regime::TinyLimits);
}

#[test]
fn tables_with_wild_clocks_keep_the_laws_and_agree() {
    check(Regime::WildClocks);
}

#[test]
fn tables_with_extreme_counters_keep_the_laws_and_agree() {
    check(Regime::ExtremeCounters);
}
