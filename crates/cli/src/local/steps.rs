//! The steps of `headcount local`.

use std::str::FromStr;

/// One step of the demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// All nodes start and join the cluster.
    Converge,
    /// The last node stops without a leave, like a crashed process.
    Kill,
    /// The killed node starts again, with the same name and another port.
    Restart,
    /// Another node leaves gracefully.
    Leave,
}

/// The chosen steps: `converge` first, each at most once, in the order of [`Step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Steps(Vec<Step>);

impl Steps {
    const NAMES: [(Step, &'static str); 4] = [
        (Step::Converge, "converge"),
        (Step::Kill, "kill"),
        (Step::Restart, "restart"),
        (Step::Leave, "leave"),
    ];

    /// The steps in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Step> {
        self.0.iter().copied()
    }

    /// The smallest cluster in which another running node observes each step.
    pub(crate) fn nodes_min(&self) -> usize {
        let gone = usize::from(self.0.contains(&Step::Kill) && !self.0.contains(&Step::Restart));
        let leaves = usize::from(self.0.contains(&Step::Leave));
        let killed = usize::from(self.0.contains(&Step::Kill));
        1 + killed.max(gone + leaves)
    }
}

impl FromStr for Steps {
    type Err = String;

    fn from_str(text: &str) -> Result<Steps, String> {
        let mut steps = Vec::new();
        for name in text.split(',').map(str::trim) {
            let known = Steps::NAMES.iter().find(|(_, known)| *known == name);
            let Some((step, _)) = known else {
                return Err(format!(
                    "{name:?} is not a step; use converge, kill, restart or leave. --keep gives a prompt for other faults"
                ));
            };
            steps.push(*step);
        }
        let in_order = steps.windows(2).all(|pair| pair[0] < pair[1]);
        if steps.first() != Some(&Step::Converge) || !in_order {
            let order = "begin with converge and keep the order converge,kill,restart,leave";
            return Err(order.to_owned());
        }
        if steps.contains(&Step::Restart) && !steps.contains(&Step::Kill) {
            return Err("restart needs a killed node; write converge,kill,restart".to_owned());
        }
        Ok(Steps(steps))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_must_be_in_order() {
        let all: Steps = "converge, kill,restart,leave".parse().expect("valid");
        assert_eq!(all.iter().count(), 4);
        for bad in
            ["", "kill", "converge,restart", "converge,leave,kill", "converge,converge", "fly"]
        {
            assert!(bad.parse::<Steps>().is_err(), "{bad}");
        }
    }

    #[test]
    fn every_step_needs_a_running_observer() {
        for (steps, nodes_min) in [
            ("converge", 1),
            ("converge,kill", 2),
            ("converge,leave", 2),
            ("converge,kill,restart,leave", 2),
            ("converge,kill,leave", 3),
        ] {
            assert_eq!(steps.parse::<Steps>().map(|s| s.nodes_min()), Ok(nodes_min), "{steps}");
        }
    }
}
