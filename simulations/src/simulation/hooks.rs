//! Hooks through which the experiments of feature `lab` observe a run. They do nothing without the
//! feature.

#[cfg(feature = "lab")]
pub(crate) use crate::experiments::hooks::Hooks;

#[cfg(not(feature = "lab"))]
pub(crate) use without::Hooks;

#[cfg(not(feature = "lab"))]
mod without {
    use std::collections::BTreeSet;

    use headcount_state::Time;
    use headcount_wire::ClusterId;

    use crate::ground_truth::GroundTruth;
    use crate::record::ObservedEvent;

    #[derive(Debug, Default)]
    pub(crate) struct Hooks(());

    impl Hooks {
        pub(crate) fn event(&mut self, _: &GroundTruth, _: &BTreeSet<usize>, _: &ObservedEvent) {}

        pub(crate) fn crashed(&mut self, _: Time, _: usize) {}

        pub(crate) fn sent(&mut self, _: Time, _: usize, _: &[u8], _: ClusterId) {}
    }
}
