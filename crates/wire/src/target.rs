use headcount_state::{Instance, Life, MemberId};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::DecodeError;
use crate::proto;

/// Identifies one process among those of a member: the low 32 bits of XXH3-64 over id and instance,
/// both as 64 bits little endian.
///
/// All generations of one process share it. It is not a secret. Processes of different members may
/// have the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Process(u32);

impl Process {
    /// The process of a member with this instance.
    pub fn of(id: MemberId, instance: Instance) -> Process {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&id.as_u64().to_le_bytes());
        bytes[8..].copy_from_slice(&instance.as_u64().to_le_bytes());
        Process(xxh3_64(&bytes) as u32)
    }

    /// The process as a number.
    pub fn as_u32(self) -> u32 {
        self.0
    }

    /// The process with this number. Every number is valid.
    pub fn from_u32(raw: u32) -> Process {
        Process(raw)
    }
}

/// One process of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// The member.
    pub id: MemberId,
    /// The process.
    pub process: Process,
}

impl Target {
    /// The process of a member in this life.
    pub fn of(id: MemberId, life: Life) -> Target {
        Target { id, process: Process::of(id, life.instance) }
    }

    pub(crate) fn to_proto(self) -> proto::Target {
        proto::Target { id: self.id.as_u64(), process: self.process.0 }
    }

    pub(crate) fn from_proto(target: proto::Target) -> Result<Target, DecodeError> {
        let id = MemberId::from_u64(target.id).ok_or(DecodeError::invalid("target.id"))?;
        Ok(Target { id, process: Process(target.process) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(generation: u64, instance: u64) -> Life {
        Life { generation, instance: Instance::from_u64(instance).unwrap() }
    }

    #[test]
    fn all_generations_of_one_process_have_the_same_target() {
        let (a, b) = (MemberId::of("a"), MemberId::of("b"));
        let first = Target::of(a, life(1, 7));
        assert_eq!(first, Target::of(a, life(2, 7)));
        assert_ne!(first.process, Target::of(a, life(1, 8)).process);
        assert_ne!(first.process, Target::of(b, life(1, 7)).process);
    }

    /// Nodes of different builds must compute the same value.
    #[test]
    fn the_hash_of_a_process_never_changes() {
        let (id, life) = (MemberId::from_u64(1).unwrap(), life(0, 2));
        assert_eq!(Process::of(id, life.instance).as_u32(), 2_168_744_943);
    }
}
