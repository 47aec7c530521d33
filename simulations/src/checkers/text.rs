//! Text that refers to nodes and members by value.
//!
//! A checker knows a node only by its index, and a member only by its id. The report puts in their
//! names.

use std::ops::AddAssign;

use headcount_state::MemberId;

use crate::record::Names;

/// Builds a [`Text`] from format strings, and from values that convert into a `Text`:
/// `text!("at {at}, ", NodeId(observer), " lacks ", member)`.
macro_rules! text {
    ($words:literal $(, $($rest:tt)*)?) => {
        $crate::checkers::Text::from(format!($words)).and(text!($($($rest)*)?))
    };
    ($value:expr $(, $($rest:tt)*)?) => {
        $crate::checkers::Text::from($value).and(text!($($($rest)*)?))
    };
    () => {
        $crate::checkers::Text::default()
    };
}
pub(crate) use text;

/// A node, by its index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeId(pub(crate) usize);

/// Words, nodes and members in the order in which they are read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Words(String),
    Node(usize),
    Member(MemberId),
}

impl Text {
    pub(crate) fn join(texts: impl IntoIterator<Item = Text>, separator: &str) -> Text {
        texts.into_iter().reduce(|all, next| all.and(separator).and(next)).unwrap_or_default()
    }

    pub(crate) fn and(mut self, more: impl Into<Text>) -> Text {
        self += more;
        self
    }

    /// The text with the label of each node and the name of each member.
    pub(crate) fn named(&self, names: &Names) -> String {
        let show = |part: &Part| match part {
            Part::Words(words) => words.clone(),
            Part::Node(node) => names.node(*node),
            Part::Member(id) => names.member(*id),
        };
        self.0.iter().map(show).collect()
    }

    /// The text with each node as `node 3`, and each member as its id.
    pub(crate) fn unnamed(&self) -> String {
        self.named(&Names::default())
    }
}

impl<T: Into<Text>> AddAssign<T> for Text {
    fn add_assign(&mut self, more: T) {
        self.0.extend(more.into().0);
    }
}

impl From<String> for Text {
    fn from(words: String) -> Text {
        Text(vec![Part::Words(words)])
    }
}

impl From<&str> for Text {
    fn from(words: &str) -> Text {
        words.to_owned().into()
    }
}

impl From<NodeId> for Text {
    fn from(NodeId(node): NodeId) -> Text {
        Text(vec![Part::Node(node)])
    }
}

impl From<MemberId> for Text {
    fn from(id: MemberId) -> Text {
        Text(vec![Part::Member(id)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indices_and_ids_become_names_and_words_stay() {
        let names = Names::of([("n0", "n0"), ("n0#2", "n0"), ("n1", "n1")].into_iter());
        let member = MemberId::of("n1");
        let text = text!(NodeId(1), " holds ", member, " with the tag `node 2`");
        assert_eq!(text.named(&names), "n0#2 holds n1 with the tag `node 2`");
        assert_eq!(text.unnamed(), format!("node 1 holds {member} with the tag `node 2`"));
    }
}
