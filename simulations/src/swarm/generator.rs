//! Fills in the placeholders of a scenario template at random.
//!
//! `<a|b>` becomes `a` or `b`. A word after a dollar sign becomes a time, a list of nodes or a
//! number.

use crate::util::random::Random;

/// Delays between two related faults, in milliseconds. Most rare states of a node last for one of
/// these times, or begin that long after a fault.
const DELAYS_MS: [usize; 9] = [1, 30, 200, 700, 1_500, 3_000, 6_000, 12_000, 25_000];

pub(super) struct Generator {
    random: Random,
    nodes: usize,
    /// When earlier faults begin and end, in milliseconds, and the nodes that they strike.
    earlier: Vec<(usize, Vec<usize>)>,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Generator {
        let random = Random::new(seed, "swarm");
        Generator { random, nodes: 0, earlier: Vec::new() }
    }

    /// A generator that knows the same earlier faults, but has its own random sequence.
    pub(super) fn fork(&self, seed: u64) -> Generator {
        let random = Random::new(seed, "swarm extras");
        Generator { random, nodes: self.nodes, earlier: self.earlier.clone() }
    }

    /// Draws the number of nodes. Small clusters run fast, and expose most bugs. A fifth of the
    /// clusters have more than 33 nodes, because these accept verdicts by different rules.
    pub(super) fn nodes(&mut self) -> usize {
        self.nodes = match self.below(200) {
            0..=119 => 2 + self.below(6),
            120..=154 => 8 + self.below(13),
            155..=159 => 21 + self.below(13),
            160..=194 => 34 + self.below(17),
            195..=198 => 51 + self.below(50),
            _ => 101 + self.below(100),
        };
        self.nodes
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound)
    }

    /// Picks an item by its weight.
    pub(super) fn one_of<T: Copy>(&mut self, all: &[(usize, T)]) -> T {
        let mut left = self.below(all.iter().map(|(weight, _)| weight).sum());
        let drawn = all.iter().find(|(weight, _)| {
            let found = left < *weight;
            left = left.saturating_sub(*weight);
            found
        });
        drawn.unwrap_or(&all[0]).1
    }

    /// Fills in a fault between `from` and `end`, in milliseconds.
    ///
    /// Most faults begin soon after an earlier fault began or ended, and affect the same nodes, so
    /// that they test short-lived states.
    pub(super) fn fault(&mut self, text: &str, from: usize, end: usize) -> String {
        let anywhere = from + self.below(end - from);
        let related = self.below(4) > 0;
        let earlier = self.below(self.earlier.len());
        let delay = DELAYS_MS[self.below(DELAYS_MS.len())];
        let earlier = self.earlier.get(earlier).filter(|_| related).cloned();
        let (at, near) = earlier.map_or((anywhere, Vec::new()), |(at, near)| (at + delay, near));

        let at = if at < end - 100 { at } else { anywhere.min(end - 100) };
        let until = at + 50 + self.below(end - at - 50);
        let between = at + self.below(until - at);

        let (few, many) =
            (self.pick_nodes(self.nodes / 3, &near), self.pick_nodes(self.nodes, &near));
        self.earlier.extend([(at, few.clone()), (until, few.clone())]);
        let count = 1 + self.below(1 + self.nodes / 2);

        let ms = |time: usize| format!("'{time}ms'");
        let placeholders = [
            ("$links", "nodes = $few<|, direction = '<in|out>'>".to_owned()),
            ("$all", format!("['n0-n{}']", self.nodes - 1)),
            ("$at", ms(at)),
            ("$until", ms(until)),
            ("$between", ms(between)),
            ("$few", labels(&few)),
            ("$many", labels(&many)),
            ("$one", format!("n{}", few[0])),
            ("$count", count.to_string()),
        ];

        let filled = placeholders
            .iter()
            .fold(text.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value));
        self.alternatives(&filled)
    }

    /// Replaces each `<a|b>` by one of its alternatives, the innermost first.
    pub(super) fn alternatives(&mut self, text: &str) -> String {
        let mut text = text.to_owned();
        while let Some(end) = text.find('>') {
            let begin = text[..end].rfind('<').unwrap_or(0);
            let all: Vec<&str> = text[begin + 1..end].split('|').collect();
            let one = all[self.below(all.len())].to_owned();
            text.replace_range(begin..=end, &one);
        }
        text
    }

    /// Picks 1 to `most` distinct nodes, and prefers the nodes in `near`.
    fn pick_nodes(&mut self, most: usize, near: &[usize]) -> Vec<usize> {
        let mut all: Vec<usize> = (0..self.nodes).collect();
        self.random.shuffle(&mut all);
        all.sort_by_key(|node| !near.contains(node));
        all.truncate(1 + self.below(most.clamp(1, self.nodes)));
        all
    }
}

fn labels(nodes: &[usize]) -> String {
    let labels: Vec<String> = nodes.iter().map(|node| format!("'n{node}'")).collect();
    format!("[{}]", labels.join(", "))
}
