//! What clients saw, and whether a single correct server could have answered that way.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use headcount_lead::Token;
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

/// The operations on one object, in the order in which they began and ended. Clones are the same.
#[derive(Clone)]
pub(super) struct History<S: SequentialSpec>(Arc<Mutex<Vec<Event<S>>>>);

enum Event<S: SequentialSpec> {
    /// `None`: the operation turned out to have no effect and no result.
    Begin(Option<S::Op>),
    /// With the index of its beginning.
    End(usize, S::Ret),
}

impl<S> History<S>
where
    S: SequentialSpec + Clone + Debug,
    S::Op: Clone + Debug,
    S::Ret: Clone + Debug + PartialEq,
{
    pub(super) fn new() -> History<S> {
        History(Arc::default())
    }

    /// Begins an operation that may take effect at any later time, even if it never ends. Pass
    /// `None` for one that counts only if it ends.
    pub(super) fn begin(&self, operation: Option<S::Op>) -> usize {
        let mut events = self.0.lock().unwrap();
        events.push(Event::Begin(operation));
        events.len() - 1
    }

    pub(super) fn end(&self, begun: usize, operation: S::Op, result: S::Ret) {
        let mut events = self.0.lock().unwrap();
        events[begun] = Event::Begin(Some(operation));
        events.push(Event::End(begun, result));
    }

    /// Returns the number of operations that were checked.
    pub(super) fn check(&self, initial: S, context: &str) -> usize {
        let (events, mut lines) = (self.0.lock().unwrap(), vec![format!("at first {initial:?}")]);
        let mut tester = LinearizabilityTester::new(initial);
        // Each of stateright's threads has one operation at a time. Reusing them keeps its search
        // small.
        let mut threads: Vec<Option<usize>> = Vec::new();
        for (index, event) in events.iter().enumerate() {
            match event {
                Event::Begin(None) => {}
                Event::Begin(Some(operation)) => {
                    let ends =
                        events.iter().any(|it| matches!(it, Event::End(of, _) if *of == index));
                    let thread = if ends {
                        threads.push(None);
                        let free = threads.iter().position(Option::is_none).unwrap();
                        threads[free] = Some(index);
                        free
                    } else {
                        // The search tries these last.
                        events.len() + index
                    };
                    lines.push(format!("{index} begins {operation:?}"));
                    tester.on_invoke(thread, operation.clone()).unwrap();
                }
                Event::End(begun, result) => {
                    let thread = threads.iter().position(|it| *it == Some(*begun)).unwrap();
                    threads[thread] = None;
                    lines.push(format!("{begun} returns {result:?}"));
                    tester.on_return(thread, result.clone()).unwrap();
                }
            }
        }
        assert!(tester.is_consistent(), "{context}: not linearizable:\n{}", lines.join("\n"));
        tester.len()
    }
}

/// The leadership of a group, and its pause.
#[derive(Clone, Debug)]
pub(super) struct Leadership {
    pub(super) is_held: bool,
    pub(super) last: Token,
    pub(super) is_paused: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    /// A campaign has ended with this token.
    Lead(Token),
    /// The leader has stopped.
    Stop,
    SetPaused(bool),
    SeePaused(bool),
}

impl SequentialSpec for Leadership {
    type Op = Operation;
    /// Whether the operation is possible.
    type Ret = bool;

    fn invoke(&mut self, operation: &Operation) -> bool {
        match *operation {
            Operation::Lead(token) => {
                let is_possible = !self.is_held && !self.is_paused && token > self.last;
                (self.is_held, self.last) = (true, token);
                is_possible
            }
            Operation::Stop => std::mem::take(&mut self.is_held),
            Operation::SetPaused(is_paused) => {
                self.is_paused = is_paused;
                true
            }
            Operation::SeePaused(is_paused) => self.is_paused == is_paused,
        }
    }
}
