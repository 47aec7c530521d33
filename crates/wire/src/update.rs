use std::sync::Arc;
use std::time::Duration;

use headcount_state::{
    Attributes, AttributesError, AttributesVersion, Claim, Evidence, Instance, KeyId, KeyIds, Life,
    MemberId, Name, ProtocolRange, Reason, Serving, Status, Update, Version, Witnesses,
};
use prost::Message;

use crate::error::DecodeError;
use crate::pool::AttributesPool;
use crate::{address, proto, whole_millis};

/// The size of one witness.
const WITNESS_BYTES: usize = size_of::<u32>();

/// The size of an update in a datagram or a chunk.
///
/// A node uses this to refuse tags with which its own record would never fit a datagram. An update
/// without attributes takes at most 88 bytes.
pub fn update_bytes(update: &Update) -> usize {
    proto::Datagram { updates: vec![to_proto(update)], ..Default::default() }.encoded_len()
}

pub(crate) fn to_proto(update: &Update) -> proto::Update {
    let Update { claim, attributes, age, accuser, evidence } = update;
    let life = claim.life();
    let mut message = proto::Update {
        // The name in the attributes implies the id.
        id: if attributes.is_some() { 0 } else { claim.id.as_u64() },
        generation: life.generation,
        instance: life.instance.as_u64(),
        incarnation: claim.version.incarnation(),
        status: status_to_proto(claim.status()).into(),
        over: claim.over.map_or(0, Instance::as_u64),
        age_ms: whole_millis(*age),
        accuser: accuser.map_or(0, MemberId::as_u64),
        attributes: attributes.as_ref().map(|attributes| attributes_to_proto(attributes, life)),
        ..Default::default()
    };
    if let Some(Evidence { reason, last_ack_age, witnesses }) = evidence {
        message.reason = reason_to_proto(*reason).into();
        message.last_ack_age_ms = whole_millis(*last_ack_age);
        message.witnesses = witnesses.prefixes().iter().flat_map(|it| it.to_le_bytes()).collect();
    }
    message
}

/// The attributes omit their life if it is that of the claim in the same update.
fn attributes_to_proto(attributes: &Attributes, claim_life: Life) -> proto::Attributes {
    let life = Some(attributes.version.life).filter(|life| *life != claim_life);
    let keys = if attributes.keys == KeyIds::PLAIN { &[] } else { attributes.keys.as_slice() };
    proto::Attributes {
        name: attributes.name.as_str().to_owned(),
        address: Some(address::to_proto(attributes.address)),
        counter: attributes.version.counter,
        serving: serving_to_proto(attributes.serving).into(),
        zone: attributes.zone.clone(),
        tags: attributes.tags.clone(),
        protocol_min: attributes.protocol.min,
        protocol_max: attributes.protocol.max,
        generation: life.map_or(0, |life| life.generation),
        instance: life.map_or(0, |life| life.instance.as_u64()),
        unreachable: attributes.unreachable.iter().map(|id| id.as_u64()).collect(),
        digest: attributes.version.digest,
        keys: keys.iter().map(|id| id.as_u8()).collect(),
    }
}

pub(crate) fn from_proto(
    mut message: proto::Update,
    pool: Option<&AttributesPool>,
) -> Result<Update, DecodeError> {
    let instance =
        Instance::from_u64(message.instance).ok_or(DecodeError::invalid("update.instance"))?;
    let life = Life { generation: message.generation, instance };
    let status = proto::Status::try_from(message.status)
        .map(status_from_proto)
        .map_err(|_| DecodeError::invalid("update.status"))?;
    let attributes =
        message.attributes.take().map(|it| attributes_from_proto(it, life, pool)).transpose()?;

    let of_name = attributes.as_ref().map(|attributes| attributes.name.id());
    let id = match (MemberId::from_u64(message.id), of_name) {
        (Some(id), Some(of_name)) if id != of_name => None,
        (id, of_name) => of_name.or(id),
    };

    Ok(Update {
        claim: Claim {
            id: id.ok_or(DecodeError::invalid("update.id"))?,
            version: Version::new(life, message.incarnation, status),
            over: Instance::from_u64(message.over),
        },
        attributes,
        age: Duration::from_millis(message.age_ms.into()),
        accuser: MemberId::from_u64(message.accuser),
        evidence: evidence_from_proto(&message)?,
    })
}

fn evidence_from_proto(message: &proto::Update) -> Result<Option<Evidence>, DecodeError> {
    let (witnesses, rest) = message.witnesses.as_chunks::<WITNESS_BYTES>();
    if !rest.is_empty() || witnesses.len() > Witnesses::MAX {
        return Err(DecodeError::invalid("update.witnesses"));
    }
    let evidence = |reason| Evidence {
        reason,
        last_ack_age: Duration::from_millis(message.last_ack_age_ms.into()),
        witnesses: Witnesses::from_prefixes(witnesses.iter().copied().map(u32::from_le_bytes)),
    };
    Ok(reason_from_proto(message.reason()).map(evidence))
}

pub(crate) fn all_from_proto(
    updates: Vec<proto::Update>,
    pool: Option<&AttributesPool>,
) -> Result<Vec<Update>, DecodeError> {
    updates.into_iter().map(|update| from_proto(update, pool)).collect()
}

pub(crate) fn attributes_from_proto(
    attributes: proto::Attributes,
    life: Life,
    pool: Option<&AttributesPool>,
) -> Result<Arc<Attributes>, DecodeError> {
    let life = match Instance::from_u64(attributes.instance) {
        Some(instance) => Life { generation: attributes.generation, instance },
        None => life,
    };
    let decoded = Attributes {
        version: AttributesVersion {
            digest: attributes.digest,
            ..AttributesVersion::new(life, attributes.counter)
        },
        name: Name::new(&attributes.name).map_err(|_| DecodeError::invalid("attributes.name"))?,
        address: address::from_proto(attributes.address)?,
        serving: proto::ServingState::try_from(attributes.serving)
            .map(serving_from_proto)
            .map_err(|_| DecodeError::invalid("attributes.serving"))?,
        zone: attributes.zone,
        tags: attributes.tags,
        protocol: ProtocolRange { min: attributes.protocol_min, max: attributes.protocol_max },
        unreachable: attributes.unreachable.into_iter().filter_map(MemberId::from_u64).collect(),
        keys: KeyIds::new(attributes.keys.into_iter().map(KeyId::from_u8)),
    };

    match pool {
        Some(pool) => pool.share(decoded, check),
        None => check(decoded),
    }
}

fn check(decoded: Attributes) -> Result<Arc<Attributes>, DecodeError> {
    match decoded.check() {
        Ok(()) if decoded.is_intact() => Ok(Arc::new(decoded)),
        Ok(()) => Err(DecodeError::invalid("attributes.digest")),
        Err(error) => Err(DecodeError::invalid(match error {
            AttributesError::ZoneTooLong(_) | AttributesError::ZoneControl(_) => "attributes.zone",
            AttributesError::Protocol(_) => "attributes.protocol_min",
            AttributesError::Serving(_) => "attributes.serving",
            AttributesError::TooManyUnreachable(_) | AttributesError::UnreachableOrder => {
                "attributes.unreachable"
            }
            AttributesError::TagsTooLarge(_)
            | AttributesError::TooManyTags(_)
            | AttributesError::EmptyKey
            | AttributesError::TagControl(_) => "attributes.tags",
        })),
    }
}

fn reason_to_proto(reason: Reason) -> proto::Reason {
    match reason {
        Reason::Silent => proto::Reason::Silent,
        Reason::Refused => proto::Reason::Refused,
        Reason::Link => proto::Reason::Link,
    }
}

fn reason_from_proto(reason: proto::Reason) -> Option<Reason> {
    match reason {
        proto::Reason::Unspecified => None,
        proto::Reason::Silent => Some(Reason::Silent),
        proto::Reason::Refused => Some(Reason::Refused),
        proto::Reason::Link => Some(Reason::Link),
    }
}

fn status_to_proto(status: Status) -> proto::Status {
    match status {
        Status::Alive => proto::Status::Alive,
        Status::Suspect => proto::Status::Suspect,
        Status::Failed => proto::Status::Failed,
        Status::Closed => proto::Status::Closed,
        Status::Left => proto::Status::Left,
        Status::Evicted => proto::Status::Evicted,
    }
}

fn status_from_proto(status: proto::Status) -> Status {
    match status {
        proto::Status::Alive => Status::Alive,
        proto::Status::Suspect => Status::Suspect,
        proto::Status::Failed => Status::Failed,
        proto::Status::Closed => Status::Closed,
        proto::Status::Left => Status::Left,
        proto::Status::Evicted => Status::Evicted,
    }
}

fn serving_to_proto(serving: Serving) -> proto::ServingState {
    match serving {
        Serving::Starting => proto::ServingState::Starting,
        Serving::Serving => proto::ServingState::Serving,
        Serving::Draining => proto::ServingState::Draining,
        Serving::NotServing => proto::ServingState::NotServing,
    }
}

fn serving_from_proto(serving: proto::ServingState) -> Serving {
    match serving {
        proto::ServingState::Starting => Serving::Starting,
        proto::ServingState::Serving => Serving::Serving,
        proto::ServingState::Draining => Serving::Draining,
        proto::ServingState::NotServing => Serving::NotServing,
    }
}
