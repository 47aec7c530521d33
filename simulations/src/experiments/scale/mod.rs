//! Measures cost and speed of clusters by their size. Each [`ScaleMeasurement`] is one row of the
//! table that `headcount-lab scale` prints. `docs/measurements/scale.md` has the results.
//!
//! All run the real engines on real bytes, with a period of one second and a latency of 0.5 to 1.5
//! ms. Bytes are those on the network ([`crate::Packets::wire_bytes`]).
//!
//! In `heal`, the partition lasts 10 minutes, by which time the halves have forgotten each other.
//! The time of `join-one` ends when the new node knows all members, and is known to all. In
//! `churn`, tags change for 20 s. With loss, the time until a change has reached all nodes varies
//! with `--seed`.
//!
//! Each simulated node has its own table, so the memory of a run grows with the square of the
//! cluster size.

mod change;
mod churn;
mod heal;
mod idle;
mod join;
mod join_one;
mod member;
mod pair;
pub(crate) mod phantoms;
mod row;

use crate::scenario::ScenarioError;

pub use crate::experiments::measures::Measures;
pub use row::ScaleRow;

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScaleKind {
    /// A calm cluster.
    Idle,
    /// Attribute changes at random nodes, this many per second.
    Churn(u32),
    /// All nodes start at once and join through one seed.
    Join,
    /// One node joins a cluster.
    JoinOne,
    /// Single attribute changes in a calm cluster, at this packet loss in percent.
    Change(u32),
    /// Two halves heal after a partition of ten minutes.
    Heal,
    /// Two engines whose tables differ in this many members.
    Pair(usize),
    /// Memory of one engine.
    Member,
}

/// One row: what is measured, and the size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScaleMeasurement {
    /// What is measured.
    pub kind: ScaleKind,
    /// Number of members in the cluster or the tables.
    pub size: usize,
}

/// All rows, in the order of the table.
pub fn measurements() -> Vec<ScaleMeasurement> {
    let mut all = Vec::new();
    let mut add = |kind, sizes: &[usize]| {
        all.extend(sizes.iter().map(|size| ScaleMeasurement { kind, size: *size }));
    };
    add(ScaleKind::Idle, &[3, 10, 100, 1_000, 10_000]);
    add(ScaleKind::Churn(10), &[100, 1_000]);
    add(ScaleKind::Churn(200), &[100, 1_000]);
    add(ScaleKind::Join, &[1_000, 2_000]);
    add(ScaleKind::JoinOne, &[1_000]);
    add(ScaleKind::Change(0), &[1_000, 10_000]);
    add(ScaleKind::Change(5), &[1_000, 10_000]);
    add(ScaleKind::Heal, &[1_000]);
    [1, 30, 1_000].into_iter().for_each(|differ| add(ScaleKind::Pair(differ), &[100_000]));
    add(ScaleKind::Member, &[100_000]);
    all
}

impl ScaleKind {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            ScaleKind::Idle => "idle",
            ScaleKind::Churn(_) => "churn",
            ScaleKind::Join => "join",
            ScaleKind::JoinOne => "join-one",
            ScaleKind::Change(_) => "change",
            ScaleKind::Heal => "heal",
            ScaleKind::Pair(_) => "pair",
            ScaleKind::Member => "member",
        }
    }
}

impl ScaleMeasurement {
    /// Finds a row by name, of any size: `idle-50`, `churn-10-50`, `change-50-loss-5`,
    /// `pair-5000-30`.
    pub fn named(name: &str) -> Option<ScaleMeasurement> {
        let (words, numbers): (Vec<&str>, Vec<&str>) =
            name.split('-').partition(|word| word.parse::<usize>().is_err());
        let numbers: Vec<usize> = numbers.iter().filter_map(|word| word.parse().ok()).collect();
        let small = |number: usize| u32::try_from(number).ok();
        let (kind, size) = match (words.as_slice(), numbers.as_slice()) {
            (["idle"], [size]) => (ScaleKind::Idle, *size),
            (["churn"], [rate, size]) => (ScaleKind::Churn(small(*rate)?), *size),
            (["join"], [size]) => (ScaleKind::Join, *size),
            (["join", "one"], [size]) => (ScaleKind::JoinOne, *size),
            (["change"], [size]) => (ScaleKind::Change(0), *size),
            (["change", "loss"], [size, percent]) => (ScaleKind::Change(small(*percent)?), *size),
            (["heal"], [size]) => (ScaleKind::Heal, *size),
            (["pair"], [size, differ]) => (ScaleKind::Pair(*differ), *size),
            (["member"], [size]) => (ScaleKind::Member, *size),
            _ => return None,
        };
        let named = ScaleMeasurement { kind, size };
        (named.name() == name && named.is_possible()).then_some(named)
    }

    /// Its name: the kind, the size and other parameters.
    pub fn name(&self) -> String {
        let kind = self.kind.as_str();
        let size = self.size;
        match self.kind {
            ScaleKind::Churn(rate) => format!("{kind}-{rate}-{size}"),
            ScaleKind::Change(percent) if percent > 0 => format!("{kind}-{size}-loss-{percent}"),
            ScaleKind::Pair(differ) => format!("{kind}-{size}-{differ}"),
            _ => format!("{kind}-{size}"),
        }
    }

    /// Number of simulated nodes.
    pub fn nodes(&self) -> usize {
        match self.kind {
            ScaleKind::Pair(_) => 2,
            ScaleKind::Member => 1,
            _ => self.size,
        }
    }

    fn is_possible(&self) -> bool {
        (2..=1_000_000).contains(&self.size)
            && match self.kind {
                ScaleKind::Churn(rate) => (1..=100_000).contains(&rate),
                ScaleKind::Change(percent) => percent < 100,
                ScaleKind::Pair(differ) => (1..self.size).contains(&differ),
                _ => true,
            }
    }

    /// Runs the measurement. Every random number follows from `seed`.
    ///
    /// # Errors
    /// [`ScenarioError`] if the size is invalid.
    pub fn run(&self, seed: u64) -> Result<ScaleRow, ScenarioError> {
        let ScaleMeasurement { kind, size } = *self;
        let (measures, virtual_s) = match kind {
            ScaleKind::Idle => idle::measure(size, seed),
            ScaleKind::Churn(rate) => churn::measure(size, rate, seed),
            ScaleKind::Join => join::measure(size, seed),
            ScaleKind::JoinOne => join_one::measure(size, seed),
            ScaleKind::Change(percent) => change::measure(size, f64::from(percent) / 100.0, seed),
            ScaleKind::Heal => heal::measure(size, seed),
            ScaleKind::Pair(differ) => pair::measure(size, differ, seed),
            ScaleKind::Member => member::measure(size, seed),
        }?;
        let name = self.name();
        Ok(ScaleRow { name, kind: kind.as_str(), nodes: self.nodes(), seed, virtual_s, measures })
    }
}

/// The measurements, and the virtual time in seconds.
type Measured = Result<(Measures, f64), ScenarioError>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_found_by_its_unique_name() {
        let all = measurements();
        for one in &all {
            assert_eq!(ScaleMeasurement::named(&one.name()), Some(*one));
            assert_eq!(all.iter().filter(|other| other.name() == one.name()).count(), 1);
        }
    }

    #[test]
    fn rows_of_other_sizes_are_found_and_invalid_names_are_refused() {
        let churn = ScaleMeasurement { kind: ScaleKind::Churn(7), size: 20 };
        assert_eq!(ScaleMeasurement::named("churn-7-20"), Some(churn));
        for bad in ["idle", "idle-1", "idle-020", "20-idle", "change-20-loss-100", "pair-20-20"] {
            assert_eq!(ScaleMeasurement::named(bad), None, "{bad}");
        }
    }
}
